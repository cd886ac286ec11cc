using Colo.Blocks;
using Colo.Fuse;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Guests;

/// <summary>Passes a guest's writes, zeroes and flushes through the predictor, as the FUSE server of a claim does.</summary>
internal sealed class CommittingDisk(IBlockDevice disk, CommitPredictor commits, SimWorld world, long term) : WrappedDevice(disk)
{
    public override async ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        long? commit = commits.BeginChange(source.Length);
        bool hasFua = commit is not null && world.Mutant.CommitsWithFua;
        BlockStatus status = await Inner.WriteAsync(offsetBytes, source, hasFua ? RequestFlags.ForceUnitAccess : flags);
        commits.EndChange(commit, status == BlockStatus.Ok);
        if (hasFua && status != BlockStatus.Ok && term == world.Promotions.Term)
        {
            world.Registers.FlushFailed();
        }

        return status;
    }

    public override async ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        long? commit = commits.BeginChange(writeBytes: null);
        BlockStatus status = await Inner.WriteZeroesAsync(range, flags);
        commits.EndChange(commit, status == BlockStatus.Ok);
        return status;
    }

    public override async ValueTask<BlockStatus> FlushAsync()
    {
        bool isNeeded = commits.BeginFlush(out long? covered);
        world.Coverage.Count(isNeeded ? "case:a commit needs its flush" : "case:a commit needs no flush");
        BlockStatus status = isNeeded ? await Inner.FlushAsync() : BlockStatus.Ok;
        commits.EndFlush(covered, status == BlockStatus.Ok);
        return status;
    }
}
