using Colo.Blocks;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

/// <summary>
/// Watches the requests that fronts send to a primary. A front may send a write to several primaries, so each attempt is a write of its
/// own in <see cref="Registers"/>. Invariant 13: no attempt arrives after its answer, or after the next user has got one.
/// </summary>
internal sealed class Attempts : WrappedDevice
{
    private readonly AgentParts parts;
    private readonly SimWorld world;
    private readonly long term;
    private readonly List<WriteEntry> running = [];

    public Attempts(IBlockDevice disk, long term, AgentParts parts)
        : base(disk)
    {
        (this.term, this.parts, world) = (term, parts, parts.World);
        parts.Process.WhenKilled(() => running.ForEach(entry => world.Registers.EndWrite(entry, acknowledged: false)));
    }

    public override async ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        if (parts.Process.IsDead)
        {
            return BlockStatus.Shutdown;
        }

        (int first, int count) = ((int)(offsetBytes / Medium.SectorBytes), source.Length / Medium.SectorBytes);
        int value = Content.ValueOf(source.Span[..Medium.SectorBytes], first);
        if (term == world.Arbiter.Record!.Term && !world.HasVms && world.Users.WhyLate(value) is { } late)
        {
            world.Violated(new("13 a late request has no effect", $"write {value} reaches the primary on {parts.Node}, but {late}"));
        }

        bool isOfFormerTerm = term < world.Promotions.Term;
        WriteEntry entry = world.Registers.BeginWrite(first, count, value, term, visible: !isOfFormerTerm);
        if (isOfFormerTerm)
        {
            world.Forced.Late(parts.Machine, first, count, entry);
        }

        running.Add(entry);
        BlockStatus status = await Inner.WriteAsync(offsetBytes, source, flags);
        running.Remove(entry);
        if (!parts.Process.IsDead)
        {
            world.Registers.EndWrite(entry, status == BlockStatus.Ok);
        }

        return status;
    }

    public override async ValueTask<BlockStatus> FlushAsync()
    {
        long asked = world.Registers.Tick();
        BlockStatus status = await Inner.FlushAsync();
        if (status == BlockStatus.Ok && term == world.Promotions.Term && !parts.Process.IsDead)
        {
            world.Registers.EndFlush(asked);
        }

        return status;
    }
}
