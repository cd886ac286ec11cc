using System.Text;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Replication;

// The calls for snapshots. They run without the gate while the replica is open, so that they never delay a failover.
public sealed partial class Replica
{
    /// <summary>The snapshots of a closed replica, such as a fenced primary. It may be the only copy that has one of them.</summary>
    private volatile LayeredDisk? closedDisk;

    /// <summary>True also after a release, because the current copies may still have to fetch them.</summary>
    public bool HoldsSnapshots => AreFilesIntact && metadata.Known is { } known && CountSnapshots(known) > 0;

    /// <summary>Only this object can close that disk, whose lock would keep any other from opening the replica.</summary>
    public bool HasOpenedClosedDisk => closedDisk is not null;

    /// <summary>Includes temporary and unfinished ones.</summary>
    public bool HasLayers => metadata.Known is { Layers.Count: > 0 };

    /// <inheritdoc cref="LayeredDisk.GrowingLayer"/>
    public (long UsedBytes, bool IsTemporary) GrowingLayer => Disk?.GrowingLayer ?? default;

    public IDefinitionFiles? Definitions => files.Layers.Definitions;

    internal LayeredDisk? Disk => primary?.Disk ?? secondary?.Disk ?? closedDisk;

    /// <summary>A full pool is a usual reason to move a copy away. It must not cost the snapshots that only this copy has.</summary>
    private bool AreFilesIntact => fault is null or { Kind: CopyFaultKind.NoSpace };

    /// <summary>The result is valid until the replica is closed or reopened. After that its calls and reads fail.</summary>
    /// <exception cref="VolumeFaultException">The replica is out of service.</exception>
    public async Task<LayeredDisk> SnapshotsAsync(CancellationToken token)
    {
        LayeredDisk? disk = Disk;
        await (disk is not null ? Task.CompletedTask : SerialAsync(async () => disk = Disk ?? await OpenClosedDiskAsync(), token));
        return disk!;
    }

    public async Task<SnapshotIdentity> CutSnapshotAsync(CutSnapshotRequest request, CancellationToken token)
    {
        RequireTerm(request.Term);
        PrimaryRole? source = primary;
        LayeredDisk disk = source?.Disk ?? secondary?.Disk ?? throw NotServing();
        switch (request.Step)
        {
            case CutStep.Prepare:
                await disk.PrepareAsync(request.Snapshot);
                return request.Snapshot;
            case CutStep.Switch:
                await (source ?? throw NotServing()).SwitchLayerAsync(request, token);
                return request.Snapshot;
            case CutStep.Complete:
                await (source?.Replica.ConfirmCutAsync(request.Snapshot.Id, token) ?? Task.CompletedTask);
                return await disk.CompleteAsync(request.Snapshot.Id);
            default:
                throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, "step: expected PREPARE, SWITCH or COMPLETE");
        }
    }

    /// <summary>A call for a former copy may arrive late, when this node has become the only one with the snapshot.</summary>
    public async Task RemoveSnapshotAsync(RemoveSnapshotRequest request, CancellationToken token)
    {
        LayeredDisk disk = await SnapshotsAsync(token);
        long seen = metadata.Known?.RecordRevision ?? 0;
        VolumeFaultException.RefuseIf(
            request.RecordRevision > 0 && request.RecordRevision < seen,
            $"snapshot {request.Id} stays: the call is based on revision {request.RecordRevision} of the record, and {seen} was seen");
        await disk.RemoveAsync(request.Id, request.OnlyIfCutting);
    }

    /// <summary>The call may have waited for a release, after which the agent has forgotten this object.</summary>
    private async Task<LayeredDisk> OpenClosedDiskAsync() =>
        AreFilesIntact && metadata.Known is { DiskCreated: true } known && (HasReplica || HoldsSnapshots)
            ? closedDisk = await LayeredDisk.OpenAsync(
                await files.CheckedAsync(await files.OpenDiskToReadAsync(known), metadata, environment), files.Layers, metadata,
                environment.Time)
            : throw NotServing();

    private async Task CloseSnapshotsAsync()
    {
        LayeredDisk? disk = closedDisk;
        closedDisk = null;
        await (disk?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    private static int CountSnapshots(StoredReplica known) => known.Layers.Count(layer => layer is { IsComplete: true, Owner.Length: > 0 });

    /// <summary>True if this copy may have saved a block that the primary lacks.</summary>
    private async Task<bool> HasOwnSavedBlocksAsync(DeleteRequest request)
    {
        SavedBlocks saved = new(files.Layers.SavedBlocks);
        return !await saved.TryLoadAsync() || (!saved.IsEmpty && saved.Report!.Version != request.SavedBlocksVersion);
    }

    private void DescribeSnapshots(StoredReplica known, VolumeStatus status)
    {
        status.Snapshots = CountSnapshots(known);
        status.SavedBlocks = Disk?.SavedBlocks.Report;
        IReadOnlyList<SnapshotReport> reports = Disk?.List() ?? [];
        if (reports.Count + known.Layers.Count > 0)
        {
            string state = string.Join(' ', reports.Select(r => $"{r.Snapshot.Id}{r.Stage}{r.Damaged}{r.LackingNodes.Count}{r.Failure}"));
            status.SnapshotsVersion = FormattableString.Invariant($"{known.Layers.Count}-{Crc32C.Of(Encoding.UTF8.GetBytes(state)):x8}");
            status.LacksSnapshotRoom = Disk is { LacksRoom: true };
            status.SnapshotsUsedBytes = reports.Sum(report => report.UsedBytes);
        }
    }
}
