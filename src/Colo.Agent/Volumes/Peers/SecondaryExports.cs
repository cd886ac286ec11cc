using Colo.Blocks;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <param name="Target">Receives the primary's writes. Its name is uid@term.</param>
/// <param name="Plain">The same disk under the plain name, if there is one.</param>
public sealed record SecondaryExports(NbdExport Target, NbdExport? Plain, NbdExport? Lineage) : ISecondaryExports
{
    public string Name => Target.Name;

    public TimeSpan PrimarySilentFor => Target.SilentFor;

    public NbdExport? Checksums { get; init; }

    public NbdExport? Digests { get; init; }

    public NbdExport? Repairs { get; init; }

    public NbdExport? Damage { get; init; }

    /// <summary>Takes a snapshot's ID. The device serves only as long as <see cref="Repairs"/> does.</summary>
    public Func<string, Task<IBlockDevice?>> OpenSnapshotCheck { get; init; } = _ => Task.FromResult<IBlockDevice?>(null);

    public IEnumerable<NbdExport> All => new[] { Target, Plain, Lineage, Checksums, Digests, Repairs, Damage }.OfType<NbdExport>();

    public static SecondaryExports Of(SecondaryOffer secondary, Func<ReplicationTarget, IBlockDevice>? expose)
    {
        ReplicaSpec spec = secondary.State.Spec;
        string name = ReplicationExports.NameOf(spec.Uid, spec.Term);
        ExclusiveAccess access = new();
        ReplicationTarget repairs = secondary.Replica.OpenTarget(new(spec.Term), isForRepairs: true);
        return new(
            Target(name),
            spec.PlainExportName.Length > 0 ? Target(spec.PlainExportName) : null,
            new NbdExport(LineageExport.NameOf(name), new LineageExport(secondary.Replica, spec.SizeBytes, secondary.AnnouncementRefused))
            {
                Access = access,
                TakesOver = false,
            })
        {
            Checksums = new NbdExport(ReplicationExports.ChecksumsOf(name), secondary.Replica.OpenChecksums(new(spec.Term)))
            {
                Access = access,
                TakesOver = false,
            },
            Digests = new NbdExport(ReplicationExports.DigestsOf(name), new DigestDevice(secondary.Replica.OpenTarget(new(spec.Term))))
            {
                Access = access,
                TakesOver = false,
            },

            // After a restart it rejects requests until the next attach. The primary may not have noticed the restart yet.
            Repairs = new NbdExport(ReplicationExports.RepairsOf(name), repairs)
            {
                Access = access,
                TakesOver = false,
            },
            Damage = secondary.Replica.OpenDamage(new(spec.Term)) is { } damage
                ? new NbdExport(ReplicationExports.DamageOf(name), damage) { Access = access, TakesOver = false }
                : null,
            OpenSnapshotCheck = id => secondary.Replica.OpenSnapshotCheckAsync(repairs, id),
        };

        NbdExport Target(string name)
        {
            ReplicationTarget target = secondary.Replica.OpenTarget(new(spec.Term));
            return new NbdExport(name, expose?.Invoke(target) ?? target)
            {
                Description = NbdReplicationLink.DescribeGeneration(secondary.State.Generation),
                Access = access,
                Checkpoint = sequence => target.CheckpointAsync(sequence),
                SyncPoint = target.StoreSyncPointAsync,
                Intent = target.NoteIntent,
                Snapshot = target.SwitchLayerAsync,
                Connected = _ => secondary.Connected(),
                Disconnected = _ => secondary.Disconnected(),
            };
        }
    }

    public Task DisconnectAsync() => Task.WhenAll(All.Select(export => export.DisconnectAllAsync()));

    public Task AnnounceStopAsync() => Target.AnnounceStopAsync();

    public async Task CloseAsync()
    {
        foreach (NbdExport export in All)
        {
            await export.CloseAsync();
            await export.Device.DisposeAsync();
        }
    }
}
