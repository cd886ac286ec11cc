using System.Diagnostics;
using Colo.Contracts;
using Colo.Linux;
using Colo.Testing;
using Grpc.Core;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>
/// The primary's node loses power, and its disk loses what was not flushed. The guest lives elsewhere, or a person counts on every
/// acknowledged write: the secondary has all of them.
/// </summary>
public sealed class PowerLossTests : IAsyncDisposable
{
    private readonly TempDirectory directory = new(onTmpfs: true);
    private AgentPair? pair;

    public async ValueTask DisposeAsync()
    {
        await (pair?.DisposeAsync() ?? ValueTask.CompletedTask);
        directory.Dispose();
    }

    [Fact]
    public async Task A_primary_gets_back_from_its_secondary_the_acknowledged_writes_that_it_lost_with_its_power()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.A.StartAsync();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "1M");
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Resync is null, "everything is copied");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_without_its_map_still_returns_the_writes_that_the_primary_has_lost()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.B.TerminateAsync();
        File.Delete(Path.Combine(pair.B.PoolDirectory, uid, "lineage.map"));

        await pair.B.StartAsync();
        await pair.A.StartAsync();

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Theory, InlineData(null), InlineData(ResyncMode.Full), InlineData(ResyncMode.None), Trait("Run", "rare")]
    public async Task A_late_detach_or_attach_does_not_give_up_the_only_copy_of_a_write(ResyncMode? attach)
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        string record = new VolumeRecordFile(pair!.ArbiterDirectory, uid).Location;
        File.Move(record, record + ".away");
        await pair.A.StartAsync();

        Task call = attach is { } mode
            ? pair.A.Client.AttachSecondaryAsync(new() { Volume = Ref(uid, 1), Resync = mode }).ResponseAsync
            : pair.A.Client.DetachSecondaryAsync(new() { Volume = Ref(uid, 1) }).ResponseAsync;

        // The call must be waiting for the record. It holds the replica's gate then, so another call times out.
        await Eventually.TrueAsync(
            async () => await Record.ExceptionAsync(async () =>
                await pair.A.Client.DetachSecondaryAsync(new() { Volume = Ref(uid, 2) }, deadline: DateTime.UtcNow.AddSeconds(2)))
                is RpcException { StatusCode: StatusCode.DeadlineExceeded },
            "the call has arrived");
        File.Move(record + ".away", record);

        await Task.WhenAny(call);
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_gets_its_lost_writes_back_from_a_secondary_that_has_grown_meanwhile()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        VolumeRecord record = pair!.Record(uid);
        new VolumeRecordFile(pair.ArbiterDirectory, uid).TryReplace(record, record with { MinSizeBytes = 2 * SizeBytes });
        (await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary))).Status.SizeBytes.ShouldBe(2 * SizeBytes);

        await pair.A.StartAsync();

        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).Connected || pair.Record(uid).SecondaryState != SecondaryState.InSync, "a serves");
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_gets_its_lost_writes_back_after_its_own_lineage_was_unwritable_for_the_whole_wait()
    {
        pair = await StartOnFaultyDisksAsync("--takeover-timeout", "1s");
        string uid = await LosePowerAsync(resyncBytesPerSecond: 0);
        string record = new VolumeRecordFile(pair.ArbiterDirectory, uid).Location;
        File.Move(record, record + ".away");
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.WaitingArbiter, "a is open");
        Action repair = pair.DiskOfA!.BreakFilesNamed("lineage.state");
        File.Move(record + ".away", record);

        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).SuspendedReason.Contains("cannot be written"), "a tries to continue alone");
        repair();

        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).Connected || pair.Record(uid).SecondaryState != SecondaryState.InSync, "a serves");
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_writes_waits_longer_for_an_agent_whose_replica_is_not_open_yet()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync("--takeover-timeout", "3s");
        await pair!.B.Client.ReleaseAsync(new() { Volume = Ref(uid, 1) });
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Fault.Contains("may lack"), "a has begun its wait");

        // The length of this outage is the fault.
        await Task.Delay(TimeSpan.FromSeconds(6));
        await pair.B.Client.PrepareAsync(Request(uid, 1, Role.Secondary));

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_writes_does_not_count_its_own_pause_as_the_absence_of_its_secondary()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync("--takeover-timeout", "15s");
        await pair!.B.KillAsync();
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Fault.Contains("may lack"), "a has begun its wait");

        // The length of this pause is the fault.
        await pair.A.SignalAsync("STOP");
        await Task.WhenAll(pair.B.StartAsync(), Task.Delay(TimeSpan.FromSeconds(16)));
        await pair.A.SignalAsync("CONT");

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_writes_tries_its_secondary_again_if_it_cannot_record_Stale()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync("--takeover-timeout", "10s");
        string record = new VolumeRecordFile(pair!.ArbiterDirectory, uid).Location;
        await pair.B.KillAsync();
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).AwaitsSecondary, "a has read the record");
        File.Move(record, record + ".away");
        await Eventually.TrueAsync(async () => !(await pair.A.StatusAsync(uid)).AwaitsSecondary, "a has ended its wait");

        await pair.B.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.WaitingArbiter, "a has reopened");
        File.Move(record + ".away", record);

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_late_call_with_a_former_secondary_does_not_change_the_peer_of_the_next_restart()
    {
        pair = await StartAsync();
        string uid = await pair.CreateAsync("late");
        PrepareRequest prepare = Request(uid, 1, Role.Primary);
        prepare.Peer = new() { Node = "former", ReplicationAddress = "127.0.0.1:1" };

        await Should.ThrowAsync<RpcException>(pair.A.Client.PrepareAsync(prepare).ResponseAsync);
        await Should.ThrowAsync<RpcException>(
            pair.A.Client.AttachSecondaryAsync(new() { Volume = Ref(uid, 1), Peer = prepare.Peer }).ResponseAsync);
        await pair.A.KillAsync();
        await pair.A.StartAsync();

        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "0", "4k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_gets_its_lost_writes_back_from_a_rebooted_secondary_without_a_control_plane()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        (await pair!.B.TerminateAsync()).ShouldBe(0);
        Directory.Delete(Path.Combine(pair.B.BufferDirectory, pair.B.Node, uid), recursive: true);

        await pair.B.StartAsync();
        await pair.A.StartAsync();

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "1M");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_power_keeps_its_secondary_although_the_connection_breaks_in_several_recopies()
    {
        pair = await StartAsync("--takeover-timeout", "10s");
        string uid = await LosePowerAsync(resyncBytesPerSecond: 1);
        await pair.A.StartAsync();

        for (int recopy = 1; recopy <= 2; recopy++)
        {
            await UntilRecopyAsync(recopy);
            await pair.B.KillAsync();
            await pair.B.StartAsync();
        }

        await UntilRecopyAsync(3);
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");

        Task UntilRecopyAsync(int number) => Eventually.TrueAsync(
            async () => pair.Record(uid).SecondaryState != SecondaryState.InSync
                || (pair.A.Log.AsSpan().Count("resync Recopy") >= number && (await pair.A.StatusAsync(uid)).RecoversWrites),
            $"recopy {number} runs");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_power_gets_its_writes_back_from_a_secondary_whose_pool_is_full()
    {
        pair = await StartOnFaultyDisksAsync("--takeover-timeout", "5s");
        string uid = await LosePowerAsync(resyncBytesPerSecond: 1);
        await pair.DiskOfB!.FillAsync();
        await pair.A.StartAsync();

        // The secondary has no space for this write. The reopen disconnects the first attempt.
        await Eventually.TrueAsync(
            async () => (await Guest.IoAsync(pair.A.GuestUri(uid), "write 14M 1M")).Output.Contains("wrote"), "the write succeeds");

        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "12M");
    }

    [Theory, InlineData(false), InlineData(true), Trait("Run", "rare")]
    public async Task An_orderly_reboot_of_a_primary_that_holds_IO_does_not_count_as_a_power_loss(bool anOpenFailsFirst)
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.A.StartAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "0", "4k");
        await File.WriteAllTextAsync(new VolumeRecordFile(pair.ArbiterDirectory, uid).Path, "unreadable");
        await pair.B.KillAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Suspended, "a cannot record Stale");

        await pair.A.TerminateAsync();
        if (anOpenFailsFirst)
        {
            await FailOneOpenAsync(uid);
        }

        await BootAsync("22222222-2222-4333-8444-555555555555");
        await pair.A.StartAsync();

        VolumeStatus rebooted = await pair.A.StatusAsync(uid);
        (rebooted.State, rebooted.MayMissWrites).ShouldBe((ReplicaState.WaitingArbiter, false));
    }

    [Fact, Trait("Run", "rare")]
    public async Task Without_its_secondary_a_primary_reports_a_fault_and_serves_no_old_data()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.B.SignalAsync("STOP");
        await pair.A.StartAsync();
        await Eventually.TrueAsync(
            async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.Faulted, "a says that it cannot serve");
        (await pair.A.StatusAsync(uid)).Fault.ShouldContain("may lack acknowledged writes");
        (await pair.A.StatusAsync(uid)).MayMissWrites.ShouldBeTrue();
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await pair.B.SignalAsync("CONT");

        long term = pair.RecordTakeover(uid, former: SecondaryState.InSync);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x22, "0", "1M");
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.Fenced, "a is fenced");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_power_waits_beyond_the_takeover_timeout_for_a_slow_secondary_until_that_dies()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync("--peer-timeout", "10s", "--takeover-timeout", "8s");
        await pair!.B.SignalAsync("STOP");
        await pair.A.StartAsync();

        // Each handshake takes 10 seconds.
        await Eventually.TrueAsync(
            () => pair.A.Log.AsSpan().Count("the handshake timed out") >= 3 || pair.Record(uid).SecondaryState != SecondaryState.InSync,
            "the takeover timeout has passed");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);

        await pair.B.KillAsync();
        await Eventually.TrueAsync(() => pair.Record(uid).SecondaryState == SecondaryState.Stale, "a serves alone");
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).GaveUpWrites, "a reports the loss");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_lost_power_keeps_an_unreachable_secondary_while_the_control_plane_says_that_it_answers()
    {
        TimeSpan takeoverTimeout = TimeSpan.FromSeconds(10);
        string uid = await LosePowerAfterAnUnflushedWriteAsync("--takeover-timeout", $"{takeoverTimeout.TotalSeconds}s");
        await pair!.B.TerminateAsync();
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => await pair.A.StatusAsync(uid) is { AwaitsSecondary: true, MayMissWrites: true }, "a waits");
        PrepareRequest reminder = Request(uid, 1, Role.Primary);
        reminder.Peer = pair.PeerB;

        long start = Stopwatch.GetTimestamp();
        await RemindUntilAsync(() => Stopwatch.GetElapsedTime(start) > takeoverTimeout * 1.5, "the takeover timeout has passed");
        Task restart = pair.B.StartAsync();
        await RemindUntilAsync(() => restart.IsCompleted, "b runs again");
        await restart;

        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x22, "0", "1M");

        Task RemindUntilAsync(Func<bool> isDone, string what) => Eventually.TrueAsync(
            async () =>
            {
                await pair.A.Client.PrepareAsync(reminder);
                return isDone();
            },
            what);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_that_still_lacks_lost_writes_is_not_promoted_again_after_a_switchover()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.B.SignalAsync("STOP");
        await pair.A.StartAsync();
        await pair.A.Client.ReleaseAsync(new ReleaseRequest { Volume = Ref(uid, 1) });
        await ExpectNoPromotionAsync(uid, 2);
        await pair.B.SignalAsync("CONT");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_secondary_that_lost_power_is_not_promoted_while_the_primary_may_come_back()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        long term = pair!.RecordTakeover(uid, former: SecondaryState.InSync);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await pair.A.StartAsync();
        await pair.A.Client.PrepareAsync(Request(uid, term, Role.Secondary));
        await pair.A.Client.StartAsync(new StartRequest { Volume = Ref(uid, term) });
        await pair.B.Client.AttachSecondaryAsync(new AttachSecondaryRequest { Volume = Ref(uid, term), Peer = pair.PeerA, Wait = true });
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);

        await pair.B.SignalAsync("STOP");
        await pair.A.KillAsync();
        await BootAsync("22222222-2222-4333-8444-555555555555");
        await pair.A.StartAsync();
        await ExpectNoPromotionAsync(uid, term + 1);

        // The primary has every write. The next attach makes both copies equal.
        await pair.B.SignalAsync("CONT");
        await Eventually.TrueAsync(async () => await RefusalAsync(uid, term + 1) is null, "a can be promoted again");
        await Guest.ExpectEqualAsync(pair.A.DiskPath(uid), pair.B.DiskPath(uid));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_disk_that_is_changed_after_a_clean_close_and_a_failed_open_is_rejected()
    {
        pair = await StartAsync();
        string uid = await pair.CreateAsync("changed");
        await pair.A.TerminateAsync();
        await FailOneOpenAsync(uid);

        await Guest.WriteAsync(pair.A.DiskPath(uid), 0x11, "0", "4k");
        await pair.A.StartAsync();

        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Fault.Contains("was changed"), "the disk is rejected");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_reboot_after_a_crash_and_a_failed_open_does_not_count_as_a_power_loss()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.A.StartAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "0", "4k");
        await pair.A.TerminateAsync();

        // Without the record it starts no flush, so it cannot die in one.
        await File.WriteAllTextAsync(new VolumeRecordFile(pair.ArbiterDirectory, uid).Path, "unreadable");
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.WaitingArbiter, "a is open");

        // An open descriptor keeps the inode cached. Its eviction would count as a power loss.
        await using (File.Open(pair.A.DiskPath(uid), FileMode.Open, FileAccess.Read, FileShare.ReadWrite))
        {
            await pair.A.KillAsync();
            await FailOneOpenAsync(uid);
        }

        await BootAsync("22222222-2222-4333-8444-555555555555");
        await pair.A.StartAsync();

        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.WaitingArbiter, "a is open again");
        (await pair.A.StatusAsync(uid)).MayMissWrites.ShouldBeFalse();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_primary_still_knows_of_a_reboot_after_a_failed_open_and_a_restart()
    {
        string uid = await LosePowerAfterAnUnflushedWriteAsync();
        await pair!.A.StartAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x33, "0", "4k");
        await pair.A.TerminateAsync();
        await pair.B.TerminateAsync();
        await BootAsync("22222222-2222-4333-8444-555555555555");
        await FailOneOpenAsync(uid);

        await pair.A.StartAsync();

        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Rebooted, "a waits for b to confirm its content");
    }

    private async Task FailOneOpenAsync(string uid)
    {
        await using RawFile locked = RawFile.Open(pair!.A.DiskPath(uid), new() { ReadOnly = true });
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).Fault.Contains("locked"), "the open fails");
        await pair.A.TerminateAsync();
    }

    private async Task ExpectNoPromotionAsync(string uid, long term) =>
        (await RefusalAsync(uid, term)).ShouldNotBeNull().ShouldContain("may lack acknowledged writes");

    /// <summary>The reply of a to CheckPromotion.</summary>
    private async Task<string?> RefusalAsync(string uid, long term)
    {
        try
        {
            await pair!.A.Client.CheckPromotionAsync(
                new CheckPromotionRequest { Volume = Ref(uid, term), RecoveryPoint = RecoveryPoint.LatestWrite });
            return null;
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.FailedPrecondition)
        {
            return e.Status.Detail;
        }
    }

    /// <summary>Makes the next start of a look like a reboot.</summary>
    private async Task BootAsync(string id)
    {
        long next = DateTimeOffset.UtcNow.AddHours(1).ToUnixTimeSeconds();
        string stat = await File.ReadAllTextAsync("/proc/stat");
        await File.WriteAllTextAsync(
            directory.File("stat"), System.Text.RegularExpressions.Regex.Replace(stat, "btime [0-9]+", $"btime {next}"));
        await File.WriteAllTextAsync(directory.File("boot_id"), id + "\n");
    }

    private async Task<string> LosePowerAfterAnUnflushedWriteAsync(params string[] arguments)
    {
        pair = await StartAsync(arguments);
        return await LosePowerAsync(resyncBytesPerSecond: 0);
    }

    /// <summary>Afterwards the disk holds 0x11, although a write of 0x22 was acknowledged.</summary>
    private async Task<string> LosePowerAsync(long resyncBytesPerSecond)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "only root mounts");
        pair!.A.Launcher = [
            "unshare", "--mount", "bash", "-euc",
            "mount --bind $0/boot_id /proc/sys/kernel/random/boot_id; mount --bind $0/stat /proc/stat; exec \"$@\"",
            directory.Path];
        string uid = await pair.CreateAsync("power");
        PrepareRequest limited = Request(uid, 1, Role.Primary);
        limited.Settings = ResyncLimit(resyncBytesPerSecond);
        await pair.A.Client.PrepareAsync(limited);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "12M");

        // qemu-io flushes when it ends. Without stdbuf it prints nothing before.
        await using RunningTool guest = RunningTool.Start(
            "stdbuf", ["-oL", "qemu-io", "-f", "raw", "-c", "write -P 0x22 0 12M", "-c", "sleep 600000", pair.A.GuestUri(uid)]);
        await Eventually.TrueAsync(() => guest.Output.Contains("wrote 12582912", StringComparison.Ordinal), "the write is acknowledged");
        await pair.A.KillAsync();
        await using (FileStream disk = new(pair.A.DiskPath(uid), FileMode.Open, FileAccess.Write, FileShare.ReadWrite))
        {
            disk.Write(Enumerable.Repeat((byte)0x11, 12 << 20).ToArray());
        }

        await BootAsync("11111111-2222-4333-8444-555555555555");
        return uid;
    }
}
