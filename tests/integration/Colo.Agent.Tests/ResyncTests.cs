using System.Globalization;
using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>Outages, SIGKILLs and failovers of real agents end with equal disks and a minimal resync. The amount copied is
/// taken from the primary's progress report.</summary>
public class ResyncTests
{
    private const long VolumeBytes = 256 << 20;

    [Fact]
    public async Task After_an_outage_of_the_secondary_only_the_changed_grains_are_copied()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "outage");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "32M");
        await pair.B.KillAsync();
        await WriteGrainsAsync(pair.A.GuestUri(uid), 0x22, count: 1000);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        VolumeStatus alone = await pair.A.StatusAsync(uid);
        alone.State.ShouldBe(ReplicaState.Degraded);
        alone.Error.Name.ShouldBe("Forward");
        alone.BytesOutOfSync.ShouldBe(1000 * 4096);
        await pair.B.StartAsync();
        ResyncOutcome resync = await RejoinAsync(pair, pair.A, pair.B, uid, 1, pair.PeerB);
        resync.Mode.ShouldBe("Bitmap");
        resync.CopiedBytes.ShouldBeInRange(1000 * 4096, (long)(1000 * 4096 * 1.1), "at most 1.1 times what was dirtied");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_killed_while_degraded_and_again_while_resyncing_still_copies_only_what_differs()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "killed", bytesPerSecond: 4 << 20);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x31, "16M", "24M");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x32, "16M", "24M");
        await pair.A.KillAsync();
        await pair.A.StartAsync();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x32, "16M", "24M");
        (await pair.A.StatusAsync(uid)).BytesOutOfSync.ShouldBeInRange(24 << 20, 36 << 20, "the log may have three more extents");
        await pair.B.StartAsync();
        await StartAndAttachAsync(pair.A, pair.B, uid, 1, pair.PeerB, wait: false);
        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).Resync is { DoneBytes: > 1 << 20, TotalBytes: <= 36 << 20 },
            "the resync is under way");
        await pair.A.KillAsync();
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Syncing);
        await pair.A.StartAsync();
        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).BytesOutOfSync is > 0 and < 40 << 20, "the map is still there");
        ResyncOutcome resync = await RejoinAsync(pair, pair.A, pair.B, uid, 1, pair.PeerB);
        resync.Mode.ShouldBe("Bitmap");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Theory]
    [InlineData(false)]
    public async Task After_a_failover_the_former_primary_rejoins_without_a_full_copy_and_is_equal(bool restartsAsSecondary)
    {
        // On a busy machine, a must not give b up. No control plane would attach it again.
        await using AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "20s");
        string uid = await CreateAsync(pair, "rejoin");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x41, "0", "32M");
        await pair.A.TerminateAsync();
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)) is { Connected: true, Suspended: false }, "a is back");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x42, "8M", "1M");
        await (restartsAsSecondary ? Task.CompletedTask : pair.A.KillAsync());

        // A write that never reached the secondary. It was not acknowledged, and its extent is in the activity log.
        await WriteBehindAsync(pair.A.DiskPath(uid), (8 << 20) + 65536, 0x99);
        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await Guest.WriteAsync(pair.B.GuestUri(uid), 0x43, "100M", "64k");
        File.Delete(JournalOf(pair.A, uid));
        await (restartsAsSecondary ? Task.CompletedTask : pair.A.StartAsync());
        await pair.A.Client.PrepareAsync(Prepare(uid, term, Role.Secondary));
        if (restartsAsSecondary)
        {
            await pair.A.TerminateAsync();
            await pair.A.StartAsync();
        }

        ResyncOutcome resync = await RejoinAsync(pair, pair.B, pair.A, uid, term, pair.PeerA);
        resync.Mode.ShouldBe("Bitmap");
        resync.CopiedBytes
            .ShouldBeLessThanOrEqualTo((4 << 20) + 65536, "the extent that the dead primary was writing to, and what the new one wrote");
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0x42, "8M", "1M");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public Task A_former_primary_that_restarts_as_secondary_rejoins_without_a_full_copy() =>
        After_a_failover_the_former_primary_rejoins_without_a_full_copy_and_is_equal(restartsAsSecondary: true);

    [Theory]
    [InlineData("Recopy")]
    public async Task After_a_crash_without_a_journal_only_the_grains_that_differ_are_copied(string mode)
    {
        await using AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "20s");
        string uid = await CreateAsync(pair, "compared");
        await WriteGrainsAsync(pair.A.GuestUri(uid), 0x51, count: 500);

        // On a busy machine, the first of those writes may be settled by now.
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "4k");
        await pair.A.KillAsync();
        File.Delete(JournalOf(pair.A, uid));
        File.Delete(Path.Combine(pair.A.BufferDirectory, pair.A.Node, uid, "sums.journal"));

        // Two writes that never reached the secondary: one over data, and one into a hole.
        await WriteBehindAsync(pair.A.DiskPath(uid), 0, 0x99);
        await WriteBehindAsync(pair.A.DiskPath(uid), 8192, 0x99);
        AgentUnderTest primary = await RestartAsync(pair, uid, failsOver: mode == "Bitmap");

        await primary.LoggedAsync($"resync {mode} of {VolumeBytes} bytes ended: Completed (8192 copied)");
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0x51, "0", "4k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
        string kibibytes = (await Tool.RunAsync("du", "-k", pair.A.DiskPath(uid))).EnsureSuccess().Split('\t')[0];
        long.Parse(kibibytes, CultureInfo.InvariantCulture).ShouldBeLessThan(2 * 500 * 4, "the disk stays sparse");
    }

    [Fact, Trait("Run", "rare")]
    public Task After_a_failover_without_a_journal_only_the_grains_that_differ_are_copied() =>
        After_a_crash_without_a_journal_only_the_grains_that_differ_are_copied("Bitmap");

    [Theory]
    [InlineData(true)]
    public async Task After_a_crash_of_the_agent_only_the_last_writes_are_read(bool failsOver)
    {
        const int Writes = 500;
        await using AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "20s");
        string uid = await CreateAsync(pair, "journal");
        await WriteGrainsAsync(pair.A.GuestUri(uid), 0x51, Writes);

        // The last write has reached only the primary's disk.
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "4k");
        await pair.A.KillAsync();
        await pair.B.KillAsync();
        await WriteBehindAsync(pair.A.DiskPath(uid), 0, 0x99);
        await pair.B.StartAsync();
        AgentUnderTest primary = await RestartAsync(pair, uid, failsOver);

        (await ResyncOutcomeAsync(primary, since: 0, "Recopy|Bitmap")).CopiedBytes.ShouldBeInRange(4096, Writes * 4096);
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0x51, "0", "4k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public Task After_a_restart_without_a_failover_only_the_last_writes_are_read() =>
        After_a_crash_of_the_agent_only_the_last_writes_are_read(failsOver: false);

    [Fact]
    public async Task A_journal_that_has_lost_its_last_entries_is_not_trusted()
    {
        await using AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "20s");
        string uid = await CreateAsync(pair, "cut");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "4k");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "2M", "4k");

        // The last write has reached only the primary's disk. The journal keeps its header and the first write.
        await pair.A.KillAsync();
        await WriteBehindAsync(pair.A.DiskPath(uid), 2 << 20, 0x99);
        (await Tool.RunAsync("truncate", "--size=48", JournalOf(pair.A, uid))).EnsureSuccess();
        await pair.A.StartAsync();

        (await ResyncOutcomeAsync(pair.A, since: 0, "Recopy")).CopiedBytes.ShouldBeGreaterThan(0);
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task After_a_power_loss_of_the_primary_only_the_last_writes_are_read(bool failsOver)
    {
        await using AgentPair pair = await AgentPair.StartOnForgetfulPoolsAsync();
        string uid = await CreateAsync(pair, "power");

        // Two passes without a flush write 48 blocks in every MiB. The journals are shortened after about 3,000 blocks.
        // 32 writes are in flight, because a round trip takes milliseconds on a busy machine.
        string script = $"""
            import nbd
            h = nbd.NBD()
            h.connect_uri('{pair.A.GuestUri(uid)}')
            blocks, running = [nbd.Buffer.from_bytearray(bytearray([n]) * 4096) for n in (1, 2)], []
            for n in range(24576):
                running.append(h.aio_pwrite(blocks[n // 12288], (n % 256 << 20) + (n // 256 % 48 << 13)))
                while len(running) > (32 if n < 24575 else 0):
                    while not h.aio_command_completed(running[0]):
                        h.poll(-1)
                    running.pop(0)
            """;
        (await Tool.RunAsync("/usr/bin/python3", ["-c", script], TimeSpan.FromMinutes(10))).EnsureSuccess();
        pair.PoolOfA!.LoseDevice();
        await pair.A.KillAsync();
        await pair.PoolOfA.MountAgainAsync();
        AgentUnderTest primary = await RestartAsync(pair, uid, failsOver);

        (await ResyncOutcomeAsync(primary, since: 0, "Recopy|Bitmap")).CopiedBytes.ShouldBeInRange(4096, 48 << 20);
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 2, $"{(255 << 20) + (47 << 13)}", "4k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task After_an_old_record_was_restored_the_writes_of_a_degraded_primary_are_not_overwritten()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "restored");
        string record = new VolumeRecordFile(pair.ArbiterDirectory, uid).Path;
        byte[] backup = await File.ReadAllBytesAsync(record);
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x44, "0", "64k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await pair.A.KillAsync();

        await File.WriteAllBytesAsync(record, backup);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await pair.B.StartAsync();
        long term = await FailOverAsync(pair, uid, forced: false);
        await Guest.WriteAsync(pair.B.GuestUri(uid), 0x45, "1M", "64k");

        await pair.A.StartAsync();
        await pair.A.Client.PrepareAsync(Prepare(uid, term, Role.Secondary));
        RpcException refused = await Should.ThrowAsync<RpcException>(
            () => StartAndAttachAsync(pair.B, pair.A, uid, term, pair.PeerA, wait: false));
        refused.Status.Detail.ShouldContain("a is refused: it served alone under term 1");
        (await pair.B.StatusAsync(uid)).AttachFailure.ShouldBe(refused.Status.Detail);
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0x44, "0", "64k");
        await Guest.WriteAsync(pair.B.GuestUri(uid), 0x46, "2M", "64k");

        // A person keeps the writes of a, and gives up those of b.
        await pair.B.KillAsync();
        await pair.A.Client.CheckPromotionAsync(new CheckPromotionRequest { Volume = Ref(uid, term + 1), AcceptDataLoss = true });
        term = pair.RecordTakeover(uid);
        await pair.A.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x44, "0", "64k");
        await pair.B.StartAsync();
        await pair.B.Client.PrepareAsync(Prepare(uid, term, Role.Secondary));
        await RejoinAsync(pair, pair.A, pair.B, uid, term, pair.PeerB);
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task After_a_forced_failover_the_former_primary_rejoins_also_if_the_promoted_agent_was_killed()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "forced");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x44, "0", "64k");
        await pair.A.KillAsync();
        await pair.B.StartAsync();
        long term = await FailOverAsync(pair, uid, forced: true);
        await pair.B.KillAsync();
        await pair.B.StartAsync();
        await pair.A.StartAsync();
        await pair.A.Client.PrepareAsync(Prepare(uid, term, Role.Secondary));
        await RejoinAsync(pair, pair.B, pair.A, uid, term, pair.PeerA);
        (await pair.B.StatusAsync(uid)).RolledBackBytes.ShouldBe(4 << 20, "its process was killed while this extent was hot");
        await Guest.ExpectDiskAsync(pair.A.DiskPath(uid), 0, "0", "64k");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact]
    public async Task A_copy_of_unknown_lineage_is_refused_until_a_full_copy_is_requested()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "unknown");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "1M");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x52, "0", "1M");

        // The same name, the same size, another life: as if another cluster's copy had been put there.
        await using AgentPair other = await AgentPair.StartAsync();
        await CreateAsync(other, "unknown");
        await other.B.KillAsync();
        string here = Path.GetDirectoryName(pair.B.DiskPath(uid))!;
        string there = Path.GetDirectoryName(other.B.DiskPath(uid))!;
        File.Copy(Path.Combine(there, "lineage.state"), Path.Combine(here, "lineage.state"), overwrite: true);

        await pair.B.StartAsync();
        await Eventually.TrueAsync(
            async () => (await pair.B.StatusAsync(uid)).State == ReplicaState.Prepared, "b has found that it misses writes");
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1) });
        RpcException refused = await Should.ThrowAsync<RpcException>(async () => await pair.A.Client.AttachSecondaryAsync(
            new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB }));
        refused.StatusCode.ShouldBe(StatusCode.FailedPrecondition);
        refused.Status.Detail.ShouldContain("b is refused");
        refused.Status.Detail.ShouldContain("nothing in common");
        (await pair.A.StatusAsync(uid)).AttachFailure.ShouldContain("nothing in common");
        await pair.A.Client.AttachSecondaryAsync(
            new AttachSecondaryRequest { Volume = Ref(uid, 1), Peer = pair.PeerB, Resync = ResyncMode.Full, Wait = true });
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restored_old_map_of_a_degraded_primary_is_refused_until_a_user_accepts_it()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "back");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x61, "0", "64k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        string directory = Path.GetDirectoryName(pair.A.DiskPath(uid))!;
        byte[] old = await File.ReadAllBytesAsync(Path.Combine(directory, "lineage.map"));
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x62, "100M", "64k");
        await pair.A.KillAsync();
        await using (FileStream map = File.OpenWrite(Path.Combine(directory, "lineage.map")))
        {
            await map.WriteAsync(old);
        }

        await pair.A.StartAsync();
        VolumeStatus status = await pair.A.StatusAsync(uid);
        status.State.ShouldBe(ReplicaState.Faulted, "it says that nothing but the first write differs");
        status.Fault.ShouldContain("lineage.map");
        status.Fault.ShouldContain("an old copy was restored");
        await pair.A.KillAsync();
        await File.WriteAllTextAsync(Path.Combine(directory, "accept-disk"), uid);
        await pair.A.StartAsync();
        await pair.B.StartAsync();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x62, "100M", "64k");
        await pair.A.KillAsync();
        await pair.A.StartAsync();
        (await RejoinAsync(pair, pair.A, pair.B, uid, 1, pair.PeerB)).Mode.ShouldBe("Full", "its map is no longer valid");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_forced_failover_during_a_resync_serves_the_former_content_of_the_copy()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "older", bytesPerSecond: 1 << 20);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x61, "0", "32M");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x62, "0", "32M");
        await pair.B.StartAsync();
        await StartAndAttachAsync(pair.A, pair.B, uid, 1, pair.PeerB, wait: false);
        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).Resync is { DoneBytes: > 2 << 20 }, "a part of it is filled");
        (await pair.B.StatusAsync(uid)).State.ShouldBe(ReplicaState.Syncing);
        (await pair.B.StatusAsync(uid)).HoldsOlder.ShouldBeTrue();
        await pair.A.KillAsync();
        await pair.B.Client.CheckPromotionAsync(
            new CheckPromotionRequest { Volume = Ref(uid, 2), RecoveryPoint = RecoveryPoint.LastCheckpoint, AcceptDataLoss = true });
        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(
            new StopRequest { Volume = Ref(uid, term), Failover = true, RecoveryPoint = RecoveryPoint.LastCheckpoint });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x61, "0", "32M");
        await Eventually.TrueAsync(
            async () => (await pair.B.StatusAsync(uid)).State == ReplicaState.Prepared, "the older content is committed");
        await pair.A.StartAsync();
        await pair.A.Client.PrepareAsync(Prepare(uid, term, Role.Secondary));
        await RejoinAsync(pair, pair.B, pair.A, uid, term, pair.PeerA);
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_that_failed_to_undo_a_resync_reports_a_fault_and_accepts_a_primary_after_a_Prepare()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await CreateAsync(pair, "undo", bytesPerSecond: 1 << 20);
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x62, "0", "32M");
        await pair.B.StartAsync();
        await StartAndAttachAsync(pair.A, pair.B, uid, 1, pair.PeerB, wait: false);
        await pair.A.Client.DetachSecondaryAsync(new DetachSecondaryRequest { Volume = Ref(uid, 1) });

        // The epoch record cannot be written while a file has the name of its directory.
        string buffers = Path.Combine(pair.B.BufferDirectory, "b", uid);
        Directory.Move(buffers, buffers + ".away");
        await File.WriteAllTextAsync(buffers, "");
        DeleteRequest delete = new() { Volume = Ref(uid, 1), RecordRevision = pair.Record(uid).Revision };
        await Should.ThrowAsync<RpcException>(async () => await pair.B.Client.DeleteAsync(delete));
        File.Delete(buffers);
        Directory.Move(buffers + ".away", buffers);
        VolumeStatus failed = await pair.B.StatusAsync(uid);

        await pair.B.Client.PrepareAsync(Prepare(uid, 1, Role.Secondary));
        await pair.A.Client.PrepareAsync(Prepare(uid, 1, Role.Primary));
        await StartAndAttachAsync(pair.A, pair.B, uid, 1, pair.PeerB, wait: true);

        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
        failed.Fault.ShouldContain("could not be undone");
    }

    /// <summary>Fails over to b after its outage, in the same order as the control plane.</summary>
    private static async Task<long> FailOverAsync(AgentPair pair, string uid, bool forced)
    {
        VolumeRecord record = pair.Record(uid);
        bool isInSync = record.SecondaryState == SecondaryState.InSync;
        await Eventually.TrueAsync(
            async () => (await pair.B.StatusAsync(uid)).State == (isInSync ? ReplicaState.Running : ReplicaState.Prepared),
            "b knows its state");
        if (!isInSync)
        {
            await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, record.Term), Resync = ResyncMode.None });
        }

        long next = record.Term + 1;
        await pair.B.Client.CheckPromotionAsync(new CheckPromotionRequest { Volume = Ref(uid, next), AcceptDataLoss = forced });
        pair.RecordTakeover(uid).ShouldBe(next);
        await pair.B.Client.StopAsync(
            new StopRequest { Volume = Ref(uid, next), Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite });
        return next;
    }

    private sealed record ResyncOutcome(string Mode, long CopiedBytes);

    private static async Task<string> CreateAsync(AgentPair pair, string uid, long bytesPerSecond = 0)
    {
        pair.CreateRecord(uid);
        await pair.B.Client.PrepareAsync(Prepare(uid, 1, Role.Secondary));
        await pair.A.Client.PrepareAsync(Prepare(uid, 1, Role.Primary, bytesPerSecond));
        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None });
        await pair.A.Client.StartAsync(new StartRequest { Volume = Ref(uid, 1), Resync = ResyncMode.None, Peer = pair.PeerB });
        return uid;
    }

    private static PrepareRequest Prepare(string uid, long term, Role role, long bytesPerSecond = 0)
    {
        PrepareRequest request = Request(uid, term, role);
        request.SizeBytes = VolumeBytes;
        request.Settings = ResyncLimit(bytesPerSecond);
        return request;
    }

    /// <summary>Starts the secondary if needed, attaches it, and waits until it is in sync.</summary>
    private static async Task<ResyncOutcome> RejoinAsync(
        AgentPair pair, AgentUnderTest primary, AgentUnderTest secondary, string uid, long term, Peer peer)
    {
        int before = primary.Log.Length;
        await StartAndAttachAsync(primary, secondary, uid, term, peer, wait: true);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        return await ResyncOutcomeAsync(primary, before, "\\w+");
    }

    private static async Task<ResyncOutcome> ResyncOutcomeAsync(AgentUnderTest primary, int since, string modes)
    {
        System.Text.RegularExpressions.Match told = default!;
        await Eventually.TrueAsync(
            () => (told = System.Text.RegularExpressions.Regex.Match(
                primary.Log[since..], $"resync ({modes}) of (\\d+) bytes ended")).Success, "the log tells of the resync");
        return new(told.Groups[1].Value, long.Parse(told.Groups[2].Value, CultureInfo.InvariantCulture));
    }

    /// <summary>Starts the killed primary again. Returns the agent that is primary then.</summary>
    private static async Task<AgentUnderTest> RestartAsync(AgentPair pair, string uid, bool failsOver)
    {
        if (!failsOver)
        {
            await pair.A.StartAsync();
            return pair.A;
        }

        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await pair.A.StartAsync();
        await pair.A.Client.PrepareAsync(Prepare(uid, term, Role.Secondary));
        await StartAndAttachAsync(pair.B, pair.A, uid, term, pair.PeerA, wait: true);
        return pair.B;
    }

    private static string JournalOf(AgentUnderTest agent, string uid) =>
        Path.Combine(agent.BufferDirectory, agent.Node, uid, "lineage.journal");

    private static async Task StartAndAttachAsync(
        AgentUnderTest primary, AgentUnderTest secondary, string uid, long term, Peer peer, bool wait)
    {
        await Eventually.TrueAsync(
            async () => (await secondary.StatusAsync(uid)).State is ReplicaState.Prepared or ReplicaState.Syncing,
            "the secondary can be started");
        await secondary.Client.StartAsync(new StartRequest { Volume = Ref(uid, term) });
        await Eventually.TrueAsync(async () => !(await primary.StatusAsync(uid)).Suspended, "the primary serves");
        await primary.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, term), Peer = peer, Wait = wait });
    }

    private static async Task WriteGrainsAsync(string uri, byte pattern, int count) => (await Tool.RunAsync("/usr/bin/python3", "-c", $"""
        import nbd
        h = nbd.NBD()
        h.connect_uri('{uri}')
        for n in range({count}):
            h.pwrite(bytes([{pattern}]) * 4096, n * 7919 % 65536 * 4096)
        h.flush()
        """)).EnsureSuccess();

    private static async Task WriteBehindAsync(string path, long offset, byte pattern)
    {
        await using FileStream disk = File.OpenWrite(path);
        disk.Position = offset;
        await disk.WriteAsync(Enumerable.Repeat(pattern, 4096).ToArray());
    }
}
