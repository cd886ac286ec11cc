using Colo.Blocks;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Checks;

// The wrappers sit below the planted bugs, so they see the real requests.
internal sealed partial class DamageChecks
{
    public IBlockDevice WatchDisk(SimDisk disk, AgentParts parts)
    {
        if (!world.Profile.HasChecksums || parts.Process.IsDead)
        {
            return disk;
        }

        Opens(parts.Machine);
        return new WatchedDisk(disk, parts.Machine.Medium!, parts);
    }

    public IBlockDevice WatchChecksums(SimDisk file, Medium disk, AgentParts parts) =>
        new WatchedFile(file, parts) { Failed = () => Excuse(disk, "the file of checksums has failed", _ => true) };

    public static IBlockDevice WatchMarks(IBlockDevice damage, AgentParts parts, Machine peer) => new WatchedMarks(damage, parts, peer);

    /// <summary>Counts the requests in flight. As a real file, it waits for them when it is closed, and then refuses others.</summary>
    private class WatchedFile(SimDisk file, AgentParts parts) : WrappedDevice(file)
    {
        private readonly Dictionary<Engine.SimProcess, int> requests = parts.World.Damage.requests;
        private TaskCompletionSource? closed;
        private int inFlight;

        public Action? Failed { get; init; }

        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
            RunAsync(() => Inner.ReadAsync(offsetBytes, destination));

        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            RunAsync(() => Inner.WriteAsync(offsetBytes, source, flags));

        public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            RunAsync(() => Inner.WriteZeroesAsync(range, flags));

        public override ValueTask<BlockStatus> FlushAsync() => RunAsync(Inner.FlushAsync);

        public override async ValueTask DisposeAsync()
        {
            closed ??= new(TaskCreationOptions.RunContinuationsAsynchronously);
            await (inFlight > 0 ? closed.Task : Task.CompletedTask);
            await base.DisposeAsync();
        }

        private async ValueTask<BlockStatus> RunAsync(Func<ValueTask<BlockStatus>> request)
        {
            if (closed is not null)
            {
                return BlockStatus.Shutdown;
            }

            (inFlight, requests[parts.Process]) = (inFlight + 1, requests.GetValueOrDefault(parts.Process) + 1);
            BlockStatus status = await request();
            requests[parts.Process]--;
            _ = --inFlight == 0 && closed?.TrySetResult() == true;
            (status == BlockStatus.Ok ? null : Failed)?.Invoke();
            return status;
        }
    }

    private sealed class WatchedDisk(SimDisk disk, Medium medium, AgentParts parts) : WatchedFile(disk, parts)
    {
        private readonly (SimWorld World, Machine Machine) owner = (parts.World, parts.Machine);

        public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            BlockStatus status = await base.ReadAsync(offsetBytes, destination);
            if (status == BlockStatus.IoError && destination.Length == Medium.BlockBytes)
            {
                // A write of a part of this block may have asked for the rest.
                LoseChecksums(new(offsetBytes, destination.Length));
            }

            return status;
        }

        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            if (TornIn(offsetBytes, source.Span) is { } torn)
            {
                owner.World.Violated(new(GoodCopyStays, $"{owner.Machine.Node} writes damage to sector {torn}"));
            }

            return ChangeAsync(new(offsetBytes, source.Length), base.WriteAsync(offsetBytes, source, flags));
        }

        public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            ChangeAsync(range, base.WriteZeroesAsync(range, flags));

        private async ValueTask<BlockStatus> ChangeAsync(BlockRange range, ValueTask<BlockStatus> writing)
        {
            Damage damage = medium.Damage;
            int[] whole = [.. BlocksOf(range).Where(block => range.Contains(RangeOf(block)))];
            damage.Marked.ExceptWith(whole);
            BlockStatus status = await writing;
            if (status != BlockStatus.Ok)
            {
                LoseChecksums(range);
                return status;
            }

            damage.Unchecked.ExceptWith(whole);
            foreach (int block in BlocksOf(range).Where(damage.Suspects.ContainsKey))
            {
                damage.Suspects[block] = whole.Contains(block) ? Inner : damage.Suspects[block];
                _ = whole.Contains(block) ? damage.PartlyWritten.Remove(block) : damage.PartlyWritten.Add(block);
                _ = whole.Contains(block) ? damage.AwaitsRepair.Remove(block)
                    : owner.World.Damage.LinkOf(owner.Machine) is { } link
                        && damage.AwaitsRepair.TryAdd(block, (owner.World.Engine.Elapsed, link));
            }

            return status;
        }

        private void LoseChecksums(BlockRange range)
        {
            medium.Damage.Unchecked.UnionWith(BlocksOf(range));
            owner.World.Damage.Excuse(
                medium, "an I/O error has hit its block", block => !medium.Damage.Marked.Contains(block) && range.Overlaps(RangeOf(block)));
        }
    }

    /// <summary>A marked block should have the primary's content. So what it holds is damage from then on.</summary>
    private sealed class WatchedMarks(IBlockDevice damage, AgentParts parts, Machine peer) : WrappedDevice(damage)
    {
        public override async ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            if (parts.Process.IsDead || parts.Machine.Medium is not { } own || peer.Medium is not { } other)
            {
                return await base.WriteAsync(offsetBytes, source, flags);
            }

            (DamageChecks checks, int block) = (parts.World.Damage, (int)(offsetBytes / Medium.BlockBytes));
            if (!checks.HasIoErrors && peer is { IsRunning: true, Agent.Volume.Secondary.IsConnected: true }
                && !other.Damage.Suspects.ContainsKey(block) && own.Block(block).SequenceEqual(other.Block(block)))
            {
                LoseGoodCopy(own, block);
            }

            checks.Suspect(other, block);
            other.Damage.PartlyWritten.Add(block);
            BlockStatus status = await base.WriteAsync(offsetBytes, source, flags);
            if (status == BlockStatus.Ok && !parts.Process.IsDead)
            {
                parts.Coverage.Count("case:a resync carries damage");
                checks.Suspect(other, block);
                other.Outdate(block, own.Block(block));
                other.Damage.Marked.Add(block);
            }

            return status;
        }

        private void LoseGoodCopy(Medium own, int block)
        {
            if (own.Damage.PartlyWritten.Contains(block))
            {
                parts.Coverage.Count("excused:no checksum proves that the peer's block is current");
            }
            else
            {
                parts.World.Violated(new(GoodCopyStays, $"{parts.Node} marks block {block} of {peer.Node}, which is the only good copy"));
            }
        }
    }
}
