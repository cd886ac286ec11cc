using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

public sealed partial class SecondaryReplica
{
    /// <summary>Opens a snapshot for the verify of the target's primary. Null if this copy lacks it.</summary>
    public async Task<IBlockDevice?> OpenSnapshotCheckAsync(ReplicationTarget target, string id) =>
        disk is not LayeredDisk layers ? null
        : id == SavedBlockDevice.Id ? new SavedBlockDevice(layers.SavedBlocks, () => IsServing(target))
        : await layers.OpenCheckAsync(id, () => Accepts(target));

    /// <summary>The primary has drained its writes. The gate also stops the repairs of a verify, which have their own connection.</summary>
    internal async ValueTask<BlockStatus> SwitchLayerAsync(ReplicationTarget target, long number)
    {
        using Scope paused = gate.HoldScope();
        await gate.DrainAsync();
        return !Accepts(target) ? BlockStatus.Shutdown
            : !isResyncTarget && disk is LayeredDisk layers && layers.TrySwitch(SnapshotIdentity.IdOf(number)) ? BlockStatus.Ok
            : BlockStatus.InvalidArgument;
    }
}
