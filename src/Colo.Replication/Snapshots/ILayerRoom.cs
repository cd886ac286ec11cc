namespace Colo.Replication;

/// <summary>The space of a pool that snapshots may take. The layers of all its replicas share it.</summary>
public interface ILayerRoom
{
    /// <summary>The last save of this replica was refused, and would still be.</summary>
    bool IsExhausted { get; }

    /// <summary>Accounts for grains that are about to be saved. False if they do not fit.</summary>
    ValueTask<bool> TryTakeAsync(long bytes);

    /// <exception cref="VolumeFaultException">The snapshots of the pool would have too little room to grow.</exception>
    Task RequireForSnapshotAsync();

    /// <inheritdoc cref="RequireForSnapshotAsync"/>
    Task RequireForFetchAsync();
}
