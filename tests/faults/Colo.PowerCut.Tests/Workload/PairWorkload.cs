using Colo.Replication;
using Colo.Contracts;
using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.PowerCut.Tests;

/// <summary>
/// The recorded workload. A guest writes between checkpoints until the primary is killed. Then the secondary is promoted, written and shut
/// down.
/// </summary>
public sealed class PairWorkload(RecordedRun run, TracedAgents pair, BufferMedium medium, RecoveryPoint recoveryPoint, int seed)
{
    private const string Uid = RecordedRun.Uid;

    private const int Rounds = 3;
    private const int ChangesARound = 24;

    private readonly RecordedLoad writers = new(run, seed);

    public async Task RunAsync()
    {
        await MakeAsync();
        await using (NbdClientDevice guest = await NbdClient.ConnectAsync(pair.GuestUri("a", Uid)))
        {
            for (int round = 0; round < Rounds; round++)
            {
                await writers.WriteAsync(guest, round, ChangesARound);
                CheckpointReply reply = await pair.A.CheckpointAsync(new CheckpointRequest { Volume = At(1) });
                run.Checkpoints.Add(new(reply.Sequence, run.History.Changes));
            }

            Task writing = writers.WriteAsync(guest, Rounds, ChangesARound * 4);
            await writers.WhenUnderWayAsync(ChangesARound);
            await pair.KillAsync("a");
            await writing;
        }

        run.LastOfOldPrimary = run.History.Changes;
        await PromoteAsync();
        await using (NbdClientDevice guest = await NbdClient.ConnectAsync(pair.GuestUri("b", Uid)))
        {
            await writers.WriteAsync(guest, Rounds + 1, ChangesARound);
            await Eventually.TrueAsync(
                async () => (await pair.B.StatusAsync(new StatusRequest { Uid = Uid })).Volumes[0].State != ReplicaState.FailingOver,
                "committed");
            run.Committed = DurabilityHistory.Now;
            await writers.WriteAsync(guest, Rounds + 2, ChangesARound);
        }
    }

    /// <summary>
    /// The secondary dies. The primary runs degraded, restarts and is killed. The phases write mostly to different extents, so the final
    /// resync needs the marks of each phase.
    /// </summary>
    /// <param name="overwrites">The last phase repeats the first one instead. That outdates the checksums stored at the restart.</param>
    public async Task RunOutageAsync(bool overwrites)
    {
        await MakeAsync();
        long part = run.History.Sectors / 3;
        await using (NbdClientDevice guest = await NbdClient.ConnectAsync(pair.GuestUri("a", Uid)))
        {
            Task writing = writers.WriteAsync(guest, 0, ChangesARound * 2, 0, part);
            await writers.WhenUnderWayAsync(ChangesARound);
            await pair.KillAsync("b");
            await writing;
            await writers.WriteAsync(guest, 1, ChangesARound, part - (part / 2), part);
        }

        await pair.RestartAsync("a");
        await using (NbdClientDevice guest = await NbdClient.ConnectAsync(pair.GuestUri("a", Uid)))
        {
            // The same round writes to the same sectors.
            Task writing = writers.WriteAsync(guest, overwrites ? 0 : 2, ChangesARound * 4, overwrites ? 0 : part * 2, part);
            await writers.WhenUnderWayAsync(ChangesARound);
            await pair.KillAsync("a");
            await writing;
        }
    }

    private async Task MakeAsync()
    {
        Recorded(new VolumeRecordFile(pair.Records, Uid).TryCreate(new(Uid, 1, "a", "b", SecondaryState.Syncing)));
        string replication = (await pair.B.StatusAsync(new StatusRequest())).Node.ReplicationAddress;
        await pair.B.PrepareAsync(Request(Role.Secondary));
        run.Prepared["b"] = DurabilityHistory.Now;
        await pair.A.PrepareAsync(Request(Role.Primary));
        run.Prepared["a"] = DurabilityHistory.Now;
        await pair.B.StartAsync(new StartRequest { Volume = At(1), Resync = ResyncMode.None });
        await pair.A.StartAsync(new StartRequest
        {
            Volume = At(1), Resync = ResyncMode.None, Peer = new Peer { Node = "b", ReplicationAddress = replication },
        });
        run.Started = DurabilityHistory.Now;
    }

    private async Task PromoteAsync()
    {
        VolumeRecordFile file = new(pair.Records, Uid);
        VolumeRecord current = file.Read()!;
        VolumeRecord next = current with { Term = 2, Primary = "b", Secondary = "a", SecondaryState = SecondaryState.Stale };
        Recorded(file.TryReplace(current, next));
        run.PromotionAsked = DurabilityHistory.Now;
        await pair.B.StopAsync(new StopRequest { Volume = At(2), Failover = true, RecoveryPoint = recoveryPoint });
        run.PromotionAnswered = DurabilityHistory.Now;
    }

    private void Recorded(RecordChange change)
    {
        change.Done.ShouldBeTrue();
        run.Records.Add(new(DurabilityHistory.Now, change.Current!));
    }

    private PrepareRequest Request(Role role) => new()
    {
        Volume = At(1),
        Name = Uid,
        Namespace = "test",
        Role = role,
        SizeBytes = run.SizeBytes,
        RecoveryPoint = recoveryPoint,
        Settings = $$"""{"buffer": {"medium": "{{medium}}"} }""",
    };

    private static VolumeRef At(long term) => new() { Uid = Uid, Term = term };
}
