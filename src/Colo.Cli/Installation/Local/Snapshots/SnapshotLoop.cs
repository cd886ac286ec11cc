using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>Fetches and removes the snapshots of one local volume in a loop.</summary>
internal sealed class SnapshotLoop(LocalLayout layout, VolumeLoop volume, SnapshotStore store, IAgents agents, IReadOnlyList<string> nodes)
{
    private static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(250), IdlePause = TimeSpan.FromSeconds(1);

    private readonly SemaphoreSlim wake = new(0);

    public VolumeLoop Volume => volume;

    public string Uid => Reconciler.Uid;

    public SnapshotReconciler Reconciler { get; } =
        new(volume.Latest.Metadata.Uid!, agents, layout.RecordOf(volume.Latest.Metadata.Uid!), TimeProvider.System);

    /// <summary>True while the volume waits for the content of spec.source.</summary>
    public bool AwaitsSource => layout.RecordOf(Uid).Read() is null or { AwaitsFill: true, Fill.Revert: null };

    private IReadOnlyList<LocalSnapshot> Own => [.. store.All.Where(snapshot => snapshot.VolumeUid == Uid)];

    public async Task RunAsync(CancellationToken token)
    {
        while (true)
        {
            IReadOnlyList<LocalSnapshot> own = Own;
            VolumeSnapshots seen = await Reconciler.ReconcileAsync([.. own.Select(s => s.AsWanted())], nodes, token);
            foreach (string failure in own.Count > 0 || seen.Bug is not null ? seen.Failures : [])
            {
                volume.Events.Add(new("SnapshotFailed", failure, IsWarning: true));
            }

            try
            {
                store.Change(all => all.Where(s => !seen.RemovedOwners.Contains(s.Uid, StringComparer.Ordinal)).Concat(Found(seen, all)));
            }
            catch (IOException e)
            {
                volume.Events.Add(new("SaveFailed", e.Message, IsWarning: true)); // the next reconcile retries
            }

            await wake.WaitAsync(seen.IsBusy ? BusyPause : IdlePause * (own.Count == 0 ? volume.Slowdown : 1), token);
        }
    }

    public void Wake() => wake.Release();

    public Task<VolumeSnapshots> ObserveAsync(CancellationToken token) =>
        Reconciler.ObserveAsync([.. Own.Select(snapshot => snapshot.AsWanted())], nodes, token);

    /// <summary>The snapshots as a cluster would show them.</summary>
    public async Task<IReadOnlyList<ReplicatedVolumeSnapshot>> ListAsync(CancellationToken token)
    {
        IReadOnlyList<LocalSnapshot> own = Own;
        VolumeSnapshots seen = own.Count == 0 ? new() : await ObserveAsync(token);
        return
        [
            .. from snapshot in own
               let facts = new SnapshotFacts(AsObject(snapshot), volume.Latest, seen) { IsDeleted = snapshot.IsDeleted }
               select facts.Snapshot with { Status = facts.ToStatus() with { Backup = snapshot.Backup } },
        ];
    }

    /// <summary>Omits the backup, because the control loop has no password to read it in place of the nodes.</summary>
    public ReplicatedVolumeSnapshot AsObject(LocalSnapshot snapshot) =>
        (snapshot with { Backup = null }).AsObject(volume.Latest.Metadata, store.All);

    /// <summary>Names the layers that snapshots.json has lost, so that the user can restore or delete them.</summary>
    private IEnumerable<LocalSnapshot> Found(VolumeSnapshots seen, IReadOnlyList<LocalSnapshot> known) =>
        from orphan in seen.Orphans
        where orphan.Nodes.Contains(volume.Latest.Status!.CurrentPrimary, StringComparer.Ordinal)
        where !known.Any(snapshot => snapshot.Uid == orphan.Identity.Owner)
        select new LocalSnapshot($"found-{orphan.Id}", orphan.Identity.Owner, Uid).TakenAs(orphan.Identity);
}
