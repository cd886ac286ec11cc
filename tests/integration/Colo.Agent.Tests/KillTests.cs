using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using static Colo.Agent.Tests.AgentPair;

namespace Colo.Agent.Tests;

/// <summary>SIGKILL and restart of either agent. Each test has a pair of its own.</summary>
public class KillTests
{
    [Fact]
    public async Task A_primary_that_was_killed_and_comes_back_serves_what_it_acknowledged_and_joins_its_secondary_again()
    {
        await using AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "1m");
        string uid = await pair.CreateAsync("restart");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        await pair.A.KillAsync();
        await pair.A.StartAsync();
        await Guest.ExpectAsync(pair.A.GuestUri(uid), 0x11, "0", "1M");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x12, "1M", "1M");
        VolumeStatus status = await pair.A.StatusAsync(uid);
        status.State.ShouldBe(ReplicaState.Running, pair.A.Log);
        status.Connected.ShouldBeTrue();
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x12, "1M", "1M");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
    }

    [Fact, Trait("Run", "rare")]
    public async Task After_a_clean_shutdown_of_both_nothing_is_copied_and_the_pair_is_in_sync_at_once()
    {
        await using AgentPair pair = await AgentPair.StartAsync("--peer-timeout", "1m");
        string uid = await pair.CreateAsync("clean");
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x21, "0", "1M");
        (await pair.A.TerminateAsync()).ShouldBe(0);
        (await pair.B.TerminateAsync()).ShouldBe(0);
        await pair.B.StartAsync();
        await pair.A.StartAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x22, "1M", "1M");
        await pair.A.LoggedAsync("resync None");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.InSync);
        await Guest.ExpectDiskAsync(pair.B.DiskPath(uid), 0x22, "1M", "1M");
    }

    [Fact]
    public async Task A_resync_keeps_the_small_holes_of_its_source()
    {
        const string Uid = "holes";
        await using AgentPair pair = await AgentPair.StartAsync();
        pair.CreateRecord(Uid);
        await pair.B.Client.PrepareAsync(Request(Uid, 1, Role.Secondary));
        await pair.A.Client.PrepareAsync(Request(Uid, 1, Role.Primary));
        (await Guest.IoAsync(pair.A.GuestUri(Uid), [.. Enumerable.Range(0, 128).Select(i => $"write {i * 32}k 4k")])).EnsureSuccess();

        await pair.B.Client.StartAsync(new StartRequest { Volume = Ref(Uid, 1), Resync = ResyncMode.Full });
        await pair.A.Client.StartAsync(new StartRequest { Volume = Ref(Uid, 1), Resync = ResyncMode.Full, Peer = pair.PeerB });
        await Eventually.TrueAsync(() => pair.Record(Uid).SecondaryState == SecondaryState.InSync, "the resync has ended");

        await Guest.ExpectEqualAsync(pair.A.DiskPath(Uid), pair.B.DiskPath(Uid));
        (await Tool.BashAsync($"test $(du -k {pair.B.DiskPath(Uid)} | cut -f 1) -le 1024")).ExitCode.ShouldBe(0, "512 KiB were written");
    }

    [Fact]
    public async Task After_the_primary_is_killed_the_promoted_secondary_has_every_acknowledged_write()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("promote");
        await using GuestWriter writer = GuestWriter.Start(pair.A.GuestUri(uid), new() { Reconnect = false });
        await writer.WaitForWritesAsync(200);
        await pair.A.KillAsync();
        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await writer.WaitForFailureAsync();
        await using NbdClientDevice promoted = await NbdClient.ConnectAsync(pair.B.GuestUri(uid));
        (await writer.Journal.VerifyAsync(promoted)).EnsureSuccess();
    }

    [Fact]
    public async Task A_restarted_primary_holds_all_IO_while_the_record_is_unavailable()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("confirm");
        await pair.A.KillAsync();
        string record = new VolumeRecordFile(pair.ArbiterDirectory, uid).Path;
        File.Move(record, record + ".away");
        await pair.A.StartAsync();
        (await pair.A.StatusAsync(uid)).State.ShouldBe(ReplicaState.WaitingArbiter);
        await using RunningTool read = RunningTool.Start("qemu-io", ["-r", "-f", "raw", "-c", "read -P 0 0 4k", pair.A.GuestUri(uid)]);
        File.Move(record + ".away", record);
        (await read.WaitAsync()).EnsureSuccess().ShouldContain("read 4096");
    }

    [Fact]
    public async Task A_killed_primary_that_comes_back_after_the_failover_serves_nothing()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("late");
        await pair.A.KillAsync();
        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await pair.A.StartAsync();
        await Eventually.TrueAsync(async () => (await pair.A.StatusAsync(uid)).State == ReplicaState.Fenced, "a is fenced");
        ToolResult write = await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 9 0 4k");
        (write.Output + write.Error).ShouldMatch(Guest.NotServed);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_unreachable_degraded_primary_stops_after_a_forced_failover()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("forced");
        await pair.B.KillAsync();
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x11, "0", "4k");
        pair.Record(uid).SecondaryState.ShouldBe(SecondaryState.Stale);
        await using GuestWriter writer = GuestWriter.Start(pair.A.GuestUri(uid), new() { Reconnect = false });
        await writer.WaitForWritesAsync(200);

        // The control plane changes the record and cannot call a. Only the record tells a that its term is over.
        pair.RecordTakeover(uid);
        await writer.WaitForFailureAsync();
        ToolResult write = await Guest.IoAsync(pair.A.GuestUri(uid), "write -P 9 0 4k");
        (write.Output + write.Error).ShouldMatch(Guest.NotServed);
        await pair.A.LoggedAsync("the record names");
    }

    [Fact]
    public async Task A_secondary_keeps_what_a_failover_needs_however_long_the_promotion_takes()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("slow", RecoveryPoint.LastCheckpoint);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x61, "0", "1M");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x62, "0", "1M");
        await pair.A.KillAsync();
        long term = pair.RecordTakeover(uid);

        // Long enough for the secondary to read the record several times. It must not reset itself.
        for (int look = 0; look < 10; look++)
        {
            await Task.Delay(TimeSpan.FromMilliseconds(200));
            (await pair.B.StatusAsync(uid)).State.ShouldBe(ReplicaState.Running);
        }

        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x61, "0", "1M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_promoted_secondary_that_is_killed_comes_back_as_primary_of_its_term()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        string uid = await pair.CreateAsync("twice", RecoveryPoint.LastCheckpoint);
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x51, "0", "4M");
        await pair.A.Client.CheckpointAsync(new CheckpointRequest { Volume = Ref(uid, 1) });
        await Guest.WriteAsync(pair.A.GuestUri(uid), 0x52, "0", "4M");
        await pair.A.KillAsync();
        long term = pair.RecordTakeover(uid);
        await pair.B.Client.StopAsync(new StopRequest { Volume = Ref(uid, term), Failover = true });
        await pair.B.KillAsync();
        await pair.B.StartAsync();
        (await pair.B.StatusAsync(uid)).Role.ShouldBe(Role.Primary);
        await Guest.ExpectAsync(pair.B.GuestUri(uid), 0x51, "0", "4M");
    }

    [Fact]
    public async Task A_damaged_state_file_faults_its_volume_and_no_other()
    {
        await using AgentPair pair = await AgentPair.StartAsync();
        pair.CreateRecord("good");
        pair.CreateRecord("bad");
        pair.CreateRecord("short");
        foreach (string uid in new[] { "good", "bad", "short" })
        {
            await pair.A.Client.PrepareAsync(Request(uid, 1, Role.Primary));
        }

        await Guest.WriteAsync(pair.A.GuestUri("good"), 0x61, "0", "4k");
        await pair.A.KillAsync();
        string state = Path.Combine(pair.A.PoolDirectory, "bad", "replica.state");
        byte[] content = await File.ReadAllBytesAsync(state);
        content[0] ^= 1;
        content[content.Length / 2] ^= 1;
        await File.WriteAllBytesAsync(state, content);
        await using (FileStream disk = File.OpenWrite(pair.A.DiskPath("short")))
        {
            disk.SetLength(SizeBytes / 2);
        }

        await pair.A.StartAsync();
        foreach (string uid in new[] { "bad", "short" })
        {
            VolumeStatus faulted = await pair.A.StatusAsync(uid);
            faulted.State.ShouldBe(ReplicaState.Faulted);
            faulted.Fault.ShouldContain(uid == "bad" ? "has no valid state file header" : $"{SizeBytes / 2} bytes");
        }

        await Guest.ExpectAsync(pair.A.GuestUri("good"), 0x61, "0", "4k");
    }
}
