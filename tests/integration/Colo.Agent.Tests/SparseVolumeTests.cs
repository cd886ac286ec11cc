using Colo.Contracts;
using Colo.Linux;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Real agents with a large and almost empty volume. A pass over all of its blocks would exceed the time limit.</summary>
public sealed class SparseVolumeTests
{
    private const string Uid = "sparse";
    private const long VolumeBytes = 1L << 40;

    [Fact]
    public async Task A_full_resync_erases_old_data_under_holes_and_keeps_the_guests_concurrent_writes()
    {
        await using AgentPair pair = await StartAsync();
        await CreateAsync(pair);
        await IoAsync(pair.A, "write -P 1 300G 3M", "write -P 2 700G 4k", $"write -P 3 {VolumeBytes - 4096} 4k");
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(Uid, 1) });
        await IoAsync(pair.A, "discard 300G 3M", $"discard {VolumeBytes - 4096} 4k", "write -P 4 900G 64k");

        await using GuestWriter guest = GuestWriter.Start(pair.A.GuestUri(Uid));
        await guest.WaitForWritesAsync(10);
        await ResyncAsync(pair.A, pair.B, pair.PeerB, mode: ResyncMode.Full);
        await guest.VerifyAsync();

        await Guest.ExpectDiskAsync(pair.B.DiskPath(Uid), 0, "300G", "3M");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(Uid), pair.B.DiskPath(Uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task Marks_survive_a_restart_and_reach_the_new_primary_after_a_forced_failover()
    {
        await using AgentPair pair = await StartAsync();
        await CreateAsync(pair);
        await pair.B.KillAsync();
        await IoAsync(pair.A, "write -P 1 300G 64k", "write -P 2 700G 4k", $"write -P 3 {VolumeBytes - 4096} 4k");
        await pair.A.TerminateAsync();
        await pair.B.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.B.StatusAsync(Uid)).State == ReplicaState.Prepared, "b is stale");
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(Uid, 1), Resync = ResyncMode.None });
        await pair.B.Client.CheckPromotionAsync(new CheckPromotionRequest { Volume = Ref(Uid, 2), AcceptDataLoss = true });
        await pair.B.Client.StopAsync(
            new StopRequest { Volume = Ref(Uid, pair.RecordTakeover(Uid)), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite });

        await pair.A.StartAsync();
        await pair.A.Client.PrepareAsync(Prepare(Role.Secondary, term: 2));
        await ResyncAsync(pair.B, pair.A, pair.PeerA, term: 2);

        await pair.B.LoggedAsync($"resync Bitmap of {72 << 10} bytes ended");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(Uid), pair.B.DiskPath(Uid));
    }

    [Fact]
    public async Task A_verify_finds_single_bytes_that_only_one_disk_has()
    {
        await using AgentPair pair = await StartAsync();
        await CreateAsync(pair);
        foreach ((AgentUnderTest agent, long offset) in
            new[] { (pair.B, (100L << 30) - 1), (pair.A, (500L << 30) + (5 << 20)), (pair.B, VolumeBytes - 1) })
        {
            await using FileStream disk = new(agent.DiskPath(Uid), FileMode.Open, FileAccess.Write, FileShare.ReadWrite);
            disk.Position = offset;
            disk.WriteByte(1);
        }

        await pair.A.Client.VerifyAsync(new VerifyRequest { Volume = Ref(Uid, 1), Id = "holes" });
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(Uid)).Verify.State != VerifyState.Running, "the verify ends");

        VerifyReport done = (await pair.A.StatusAsync(Uid)).Verify;
        (done.State, done.CheckedBytes, done.DifferentBytes).ShouldBe((VerifyState.Completed, VolumeBytes, 3L << 16));
        await Guest.ExpectEqualAsync(pair.A.DiskPath(Uid), pair.B.DiskPath(Uid));
    }

    [Fact]
    public async Task A_size_above_the_largest_file_is_refused_with_that_reason()
    {
        using TempDirectory pool = new();
        await File.WriteAllTextAsync(pool.File("file"), "");
        Assert.SkipWhen(FileSizeLimit.Of(pool.File("file")) >= VolumeRules.MaxSizeBytes, "this file system holds the largest volume");
        await using AgentPair pair = await HostAsync("--pool", $"small={pool.Path}");
        pair.CreateRecord(Uid);
        PrepareRequest request = Prepare(Role.Primary);
        (request.SizeBytes, request.Pool) = (VolumeRules.MaxSizeBytes, "small");

        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.PrepareAsync(request));

        refused.Status.Detail.ShouldContain("64Ti is above the largest file");
    }

    private static async Task CreateAsync(AgentPair pair)
    {
        pair.CreateRecord(Uid);
        await pair.B.Client.PrepareAsync(Prepare(Role.Secondary));
        await pair.A.Client.PrepareAsync(Prepare(Role.Primary));
        await ResyncAsync(pair.A, pair.B, pair.PeerB);
    }

    private static PrepareRequest Prepare(Role role, long term = 1) => new(Request(Uid, term, role)) { SizeBytes = VolumeBytes };

    private static async Task IoAsync(AgentUnderTest primary, params string[] commands) =>
        (await Guest.IoAsync(primary.GuestUri(Uid), commands)).EnsureSuccess();

    private static async Task ResyncAsync(
        AgentUnderTest primary, AgentUnderTest secondary, Peer peer, long term = 1, ResyncMode mode = ResyncMode.Unspecified)
    {
        await secondary.Client.StartAsync(new StartRequest { Volume = Ref(Uid, term) });
        await primary.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(Uid, term), Peer = peer, Resync = mode });
        await Eventually.TrueAsync(async () => (await primary.StatusAsync(Uid)).SecondaryState == SecondaryState.InSync, "it is in sync");
    }
}
