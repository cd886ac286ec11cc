using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Disks;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>The primary's disk hangs without an error. The secondary has every acknowledged write.</summary>
public class HungDiskTests
{
    [Theory]
    [InlineData("writeback")]
    public async Task The_secondary_stays_in_sync_and_the_guest_finds_it_after_the_failover(string cache)
    {
        await using AgentPair pair = await StartOnForgetfulPoolsAsync();
        string uid = await pair.CreateAsync("v");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 17, "0", "1M");
        await pair.PoolOfA!.HangAsync();
        try
        {
            Task<ToolResult> hanging = Guest.IoAsync(pair.A.GuestUri(uid), $"reopen -c {cache}", "write -P 18 0 4k");
            await Eventually.TrueAsync(
                async () => (await pair.A.StatusAsync(uid)).Fault.Contains("does not answer", StringComparison.Ordinal),
                "the status reports that the disk hangs");
            (await pair.A.StatusAsync(uid)).DiskHung.ShouldBeTrue();
            Task detached = pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) }).ResponseAsync;
            await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Suspended, "a has no secondary any more");
            pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);

            long term = pair.RecordTakeover(uid);
            await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
            (await hanging).ExitCode.ShouldNotBe(0, "the write was not carried out, so it must not be acknowledged");
            await Should.ThrowAsync<Grpc.Core.RpcException>(detached);
            await Guest.ExpectAsync(pair.B.GuestUri(uid), 17, "4k", "1020k");
        }
        finally
        {
            await pair.PoolOfA.GoOnAsync();
        }
    }

    [Fact, Trait("Run", "rare")]
    public Task The_secondary_also_stays_in_sync_if_the_guest_writes_through() =>
        The_secondary_stays_in_sync_and_the_guest_finds_it_after_the_failover("writethrough");

    /// <summary>A promotion ends the link in the same way. A primary that missed it would answer reads with older content.</summary>
    [Fact]
    public async Task A_primary_notices_the_end_of_its_link_while_a_write_hangs()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 17, "0", "4k");
        await using NbdClientDevice guest = await ConnectAsync(pair, uid);
        pair.DiskOfA!.HangAtFileNamed("disk.raw");
        Task<BlockStatus> write = guest.WriteAsync(0, new byte[4096]).AsTask();
        try
        {
            await Eventually.TrueAsync(() => pair.DiskOfA.IsHanging, "the write hangs");
            await pair.B.KillAsync();

            await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Suspended, "a has noticed it");
        }
        finally
        {
            pair.DiskOfA.Heal();
        }

        (await write).ShouldBe(BlockStatus.Ok);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_queue_of_slow_writes_on_the_primary_does_not_make_the_secondary_Stale()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 17, "0", "16M");
        await using NbdClientDevice guest = await ConnectAsync(pair, uid);
        Task<BlockStatus[]>? writes = null;

        // The queue outlasts the timeouts of a forward, a sync point and the link. Each write ends so late that the primary probes the
        // secondary, whose unread answers fill the primary's receive buffer.
        await pair.DiskOfA!.ThrottleAsync("disk.raw", TimeSpan.FromMilliseconds(450), () =>
            writes = Task.WhenAll(Enumerable.Range(0, 128).Select(i => guest.WriteAsync(i << 16, new byte[4096]).AsTask())));

        (await writes!).ShouldAllBe(answer => answer == BlockStatus.Ok);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync, pair.A.Log + pair.B.Log);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_whose_activity_log_hangs_reports_a_fault()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        pair.DiskOfA!.HangAtFileNamed("lineage.map");
        Task write = Guest.WriteAsync(pair.A.GuestUri(uid), 17, "0", "4k");
        try
        {
            await Eventually.TrueAsync(
                async () => (await pair.A.StatusAsync(uid)).Fault.Contains("does not answer", StringComparison.Ordinal),
                "the status reports that the disk hangs");
        }
        finally
        {
            pair.DiskOfA.Heal();
        }

        await write;
    }

    [Fact]
    public async Task A_primary_that_closes_on_request_gives_no_reason_for_a_failover()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 17, "0", "4k");
        System.Collections.Concurrent.ConcurrentQueue<VolumeStatus> duringFlushes = [];
        Action endWatch = pair.DiskOfA!.FailFlushesOf("disk.raw", () =>
        {
            duringFlushes.Enqueue(StatusNow());
            return false;
        });

        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        endWatch();

        duringFlushes.Where(status => status.State == ReplicaState.Faulted).Select(status => status.Opening).Distinct().ShouldBe([true]);

        VolumeStatus StatusNow() => pair.A.StatusAsync(uid).GetAwaiter().GetResult();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_reports_the_new_term_while_its_promotion_waits_for_the_disk()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        long term = pair.RecordTakeover(uid);
        pair.DiskOfB!.HangAtFileNamed("replica.state");

        Task promotion = pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true }).ResponseAsync;

        await Eventually.TrueAsync(() => pair.DiskOfB.IsHanging, "the promotion waits for the disk");
        (await pair.B.StatusAsync(uid)).HighestTerm.ShouldBe(term);
        (await pair.B.StatusAsync(uid)).Role.ShouldBe(Role.Secondary);
        pair.DiskOfB.Heal();
        await promotion;
    }

    /// <summary>Linux reports lost data only to the waiting flush. If that process dies, the next one must assume a loss.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task A_copy_counts_as_one_that_lost_writes_if_its_agent_died_during_a_long_flush()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        string before = (await pair.B.StatusAsync(uid)).Generation;
        (await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 17 0 4k")).EnsureSuccess();
        Func<Task> goOn = await pair.DiskOfB!.HangAsync();
        Task<ToolResult> guest = Guest.IoAsync(pair.A.GuestUri(uid), "flush");
        string note = Path.Combine(pair.B.BufferDirectory, pair.B.Node, uid, "flush.slow");
        await Eventually.TrueAsync(() => File.Exists(note), "the flush takes long");
        Task killed = pair.B.KillAsync();
        await goOn();
        await killed;
        (await guest).EnsureSuccess();

        await pair.B.StartAsync();
        (await pair.B.StatusAsync(uid)).Generation.ShouldNotBe(before);
        File.Exists(note).ShouldBeFalse();
    }

    [Fact(NeedsRoot = true)]
    public async Task A_bad_block_in_the_probe_file_does_not_fail_the_pool()
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using FaultyDisk disk = await FaultyDisk.CreateAsync(directory.File("disk"), "colo-test", canFail: true);
        PoolProbe.Write(disk.Directory);
        disk.BreakFile(Path.Combine(disk.Directory, ".probe"));

        PoolProbe.LastOfFormerBoot(disk.Directory).ShouldBeNull();
        Should.NotThrow(() => PoolProbe.Write(disk.Directory));
    }

    [Theory(NeedsRoot = true)]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_block_of_the_probe_file_that_cannot_be_flushed_is_replaced_and_stays_allocated(bool isFull)
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using FaultyDisk disk = await FaultyDisk.CreateAsync(directory.File("disk"), "colo-test", canFail: true);
        PoolProbe.Write(disk.Directory);
        disk.FailFlushesOfFile(Path.Combine(disk.Directory, ".probe"));
        await (isFull ? disk.FillAsync() : Task.CompletedTask);

        PoolProbe.Write(disk.Directory);
        long failures = DiskCache.Of(disk.Directory).FailedFlushes;
        PoolProbe.Write(disk.Directory);

        DiskCache.Of(disk.Directory).FailedFlushes.ShouldBe(failures, "each failure also fails the replicas of the pool");
        Directory.GetFiles(disk.Directory, ".probe.bad*").ShouldHaveSingleItem();
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_agent_starts_while_a_pool_hangs_and_opens_its_replicas_when_it_answers()
    {
        await using AgentPair pair = await StartOnFaultyDisksAsync();
        string uid = await pair.CreateAsync("v");
        await pair.B.TerminateAsync();
        using TempDirectory other = new();
        pair.B.OtherPool = other.File("pool");

        // An earlier hang could hold the pool's probe, and behind it the listing of the pool.
        pair.DiskOfB!.HangAtFileNamed("replica.state");
        try
        {
            await pair.B.StartAsync();

            // On a busy machine, the agent may be ready before it has listed the pool.
            await Eventually.TrueAsync(
                async () => (await pair.B.Client.StatusAsync(new StatusRequest())).Volumes
                    .Any(v => v.Fault.Contains("has not answered since the agent started", StringComparison.Ordinal)),
                "the replica reports that its disk hangs");
            PrepareRequest request = Request("w", 1, Role.Secondary);
            request.Pool = "other";
            pair.CreateRecord("w");
            (await pair.B.Client.PrepareAsync(request)).Status.State.ShouldBe(ReplicaState.Prepared);
        }
        finally
        {
            pair.DiskOfB.Heal();
        }

        // It was stopped in order, so it is still in sync.
        await Eventually.TrueAsync(async () => (await pair.B.StatusAsync(uid)).State == ReplicaState.Running, "the replica is open");
    }

    [Fact]
    public async Task An_agent_keeps_its_replicas_when_their_pool_gets_another_name()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("v");
        await pair.B.TerminateAsync();
        pair.B.PoolName = "renamed";
        await pair.B.StartAsync();

        VolumeStatus status = await pair.B.StatusAsync(uid);
        (status.State, status.Pool).ShouldBe((ReplicaState.Running, "renamed"));
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));
    }

    private static Task<NbdClientDevice> ConnectAsync(AgentPair pair, string uid) => NbdClient.ConnectAsync(
        new NbdClientOptions { Endpoint = NbdEndpoint.Unix(Path.Combine(pair.A.SocketDirectory, uid + ".sock"), uid) },
        CancellationToken.None);
}
