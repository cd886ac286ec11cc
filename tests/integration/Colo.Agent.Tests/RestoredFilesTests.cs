using Colo.Agent.Tests.Fronts;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;

namespace Colo.Agent.Tests;

/// <summary>A replaced or modified disk or state file is rejected with a reason. Other volumes are not affected.</summary>
[Trait("Run", "rare")]
public sealed class RestoredFilesTests : IAsyncLifetime
{
    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly AgentGroup agents = AgentGroup.CreateIn(Hosted.Agent);
    private AgentUnderTest agent = null!;

    private VolumeRecordFile Record => new(agents.ArbiterDirectory, "v");

    private string Disk => agent.DiskPath("v");

    private string State => Path.Combine(Path.GetDirectoryName(Disk)!, "replica.state");

    private string Consent => Path.Combine(Path.GetDirectoryName(Disk)!, "accept-disk");

    public async ValueTask InitializeAsync()
    {
        agent = await agents.StartAsync("a");
        Record.TryCreate(new("v", 1, "a", "", SecondaryState.None)).Done.ShouldBeTrue();
        await agent.Client.PrepareAsync(AgentPair.Request("v", 1, Role.Primary));
        await Guest.WriteAsync(agent.GuestUri("v"), 0x11, "0", "64k");
    }

    public async ValueTask DisposeAsync()
    {
        await agents.DisposeAsync();
        directory.Dispose();
    }

    [Fact]
    public async Task A_replica_that_exists_in_two_pools_is_not_opened()
    {
        await using AgentGroup group = AgentGroup.CreateIn(Hosted.Agent, "--pool", $"other={directory.Path}");
        AgentUnderTest twoPools = await group.StartAsync("b");
        new VolumeRecordFile(group.ArbiterDirectory, "w").TryCreate(new("w", 1, "b", "", SecondaryState.None));
        await twoPools.Client.PrepareAsync(AgentPair.Request("w", 1, Role.Primary));
        await twoPools.TerminateAsync();
        (await Tool.RunAsync("cp", "-a", Path.GetDirectoryName(twoPools.DiskPath("w"))!, directory.Path)).EnsureSuccess();
        await twoPools.StartAsync();

        (await Should.ThrowAsync<Grpc.Core.RpcException>(
            async () => await twoPools.Client.PrepareAsync(AgentPair.Request("w", 1, Role.Primary)))).Message.ShouldContain("in the pools");
    }

    [Fact]
    public async Task A_restored_disk_is_refused_until_a_user_accepts_it()
    {
        string generation = (await agent.StatusAsync("v")).Generation;
        (await agent.TerminateAsync()).ShouldBe(0);
        ReplaceDisk();
        await agent.StartAsync();
        await ExpectFaultAsync("another file");
        await Should.ThrowAsync<Grpc.Core.RpcException>(async () =>
            await agent.Client.PrepareAsync(AgentPair.Request("v", 1, Role.Primary)));
        await ExpectFaultAsync("another file");

        await File.WriteAllTextAsync(Consent, "w\n");
        await agent.TerminateAsync();
        await agent.StartAsync();
        await ExpectFaultAsync("another file");
        await File.WriteAllTextAsync(Consent, "v\n");
        await agent.TerminateAsync();
        await agent.StartAsync();
        await Guest.ExpectAsync(agent.GuestUri("v"), 0x11, "0", "64k");
        File.Exists(Consent).ShouldBeFalse();
        (await agent.StatusAsync("v")).Generation.ShouldNotBe(generation, "what it holds is not known to be what its peer knows of");
    }

    [Fact]
    public async Task A_primary_that_is_older_than_its_record_serves_if_a_user_accepts_it()
    {
        await agent.TerminateAsync();
        VolumeRecord first = Record.Read()!;
        Record.TryReplace(first, first with { Content = Guid.NewGuid().ToString("N") }).Done.ShouldBeTrue();
        await agent.StartAsync();
        await Eventually.TrueAsync(
            async () => (await agent.StatusAsync("v")).Fault.Contains("older copy", StringComparison.Ordinal), "it is rejected");

        await File.WriteAllTextAsync(Consent, "v");
        await agent.TerminateAsync();
        await agent.StartAsync();

        await Guest.ExpectAsync(agent.GuestUri("v"), 0x11, "0", "64k");
    }

    [Theory]
    [InlineData("v", false)]
    [InlineData("w", false)]
    [InlineData("v", true)]
    public async Task A_consent_that_was_written_beside_a_healthy_replica_is_ignored_and_removed(string uid, bool wasOnceRejected)
    {
        if (wasOnceRejected)
        {
            await agent.TerminateAsync();
            File.Move(State, State + ".away");
            await agent.StartAsync();
            await ExpectFaultAsync("without");
            await agent.TerminateAsync();
            File.Move(State + ".away", State);
            await agent.StartAsync();
        }

        string generation = (await agent.StatusAsync("v")).Generation;
        await File.WriteAllTextAsync(Consent, uid);

        await agent.TerminateAsync();
        await agent.StartAsync();

        await Guest.ExpectAsync(agent.GuestUri("v"), 0x11, "0", "64k");
        (await agent.StatusAsync("v")).Generation.ShouldBe(generation);
        File.Exists(Consent).ShouldBeFalse();
        await Eventually.TrueAsync(() => agent.Log.Contains("accept-disk is ignored", StringComparison.Ordinal), "the agent says so");
    }

    [Theory]
    [InlineData(-1, "it is older than the rejection")]
    [InlineData(-60, "it has expired")]
    [InlineData(60, "it has expired")]
    public async Task A_consent_from_another_time_does_not_accept_a_restored_disk(int minutes, string reason)
    {
        await agent.TerminateAsync();
        ReplaceDisk();
        await File.WriteAllTextAsync(Consent, "v");
        File.SetLastWriteTimeUtc(Consent, DateTime.UtcNow.AddMinutes(minutes));

        await agent.StartAsync();

        await ExpectFaultAsync("another file");
        File.Exists(Consent).ShouldBeFalse();
        await Eventually.TrueAsync(() => agent.Log.Contains(reason, StringComparison.Ordinal), "the agent says why");
    }

    [Fact]
    public async Task A_guest_that_reconnects_with_its_token_continues_after_a_restart_but_fails_on_an_accepted_disk()
    {
        (await ReadAsync(token: 7)).ShouldBe(BlockStatus.Ok);
        await agent.TerminateAsync();
        await agent.StartAsync();
        (await ReadAsync(token: 7)).ShouldBe(BlockStatus.Ok);

        await agent.TerminateAsync();
        ReplaceDisk();
        await File.WriteAllTextAsync(Consent, "v");
        await agent.StartAsync();
        await Guest.ExpectAsync(agent.GuestUri("v"), 0x11, "0", "64k");

        (await ReadAsync(token: 7)).ShouldBe(BlockStatus.IoError);
        (await ReadAsync(token: 7)).ShouldBe(BlockStatus.IoError, "another connection changes nothing");
        (await ReadAsync(token: 8)).ShouldBe(BlockStatus.Ok);

        async Task<BlockStatus> ReadAsync(int token)
        {
            await using NbdClientDevice guest =
                await NbdClient.ConnectAsync($"nbd+unix:///v@{token}?{agent.GuestUri("v").Split('?')[1]}");
            return await guest.ReadAsync(0, new byte[512]).BoundedAsync();
        }
    }

    [Fact]
    public async Task A_disk_that_was_written_while_it_was_closed_is_refused_and_one_that_was_only_read_is_not()
    {
        (await agent.TerminateAsync()).ShouldBe(0);
        (await File.ReadAllBytesAsync(Disk)).LongLength.ShouldBe(AgentPair.SizeBytes);
        await agent.StartAsync();
        await Guest.ExpectAsync(agent.GuestUri("v"), 0x11, "0", "64k");
        (await agent.TerminateAsync()).ShouldBe(0);
        await using (FileStream disk = new(Disk, FileMode.Open, FileAccess.Write, FileShare.ReadWrite))
        {
            disk.Write(new byte[512]);
        }

        await agent.StartAsync();
        await ExpectFaultAsync("was changed");
    }

    [Fact]
    public async Task A_state_that_was_rolled_back_without_a_reboot_is_refused()
    {
        byte[] old = await File.ReadAllBytesAsync(State);
        (await agent.TerminateAsync()).ShouldBe(0);
        await File.WriteAllBytesAsync(State, old);
        await agent.StartAsync();
        await ExpectFaultAsync("an old copy was restored");
    }

    [Fact]
    public async Task A_disk_without_its_state_and_a_state_without_its_disk_are_faults()
    {
        (await agent.TerminateAsync()).ShouldBe(0);
        File.Move(State, State + ".away");
        await agent.StartAsync();
        await ExpectFaultAsync("without");
        await agent.TerminateAsync();
        File.Move(State + ".away", State);
        File.Move(Disk, Disk + ".away");
        await agent.StartAsync();
        await ExpectFaultAsync("does not exist");
    }

    [Fact]
    public async Task A_disk_restored_after_a_power_cut_is_refused_but_one_with_timestamps_of_a_fast_clock_is_not()
    {
        await using AgentUnderTest machine = await AgentUnderTest.StartUnderAsync(
            ["unshare", .. Environment.IsPrivilegedProcess ? Array.Empty<string>() : ["--map-root-user"], "--mount", "bash", "-euc",
                "if [ -e $0 ]; then mount --bind $0 /proc/sys/kernel/random/boot_id; fi; exec \"$@\"", directory.File("boot")],
            "m", directory.Path, directory.File("arbiter"));
        await machine.KillAsync();
        await File.WriteAllTextAsync(directory.File("boot"), "11111111-2222-4333-8444-555555555555\n");
        await machine.StartAsync();
        new VolumeRecordFile(directory.File("arbiter"), "w").TryCreate(new("w", 1, "m", "", SecondaryState.None)).Done.ShouldBeTrue();
        await machine.Client.PrepareAsync(AgentPair.Request("w", 1, Role.Primary));
        await Guest.WriteAsync(machine.GuestUri("w"), 0x11, "0", "64k");
        await machine.KillAsync();
        await machine.StartAsync();
        await Guest.ExpectAsync(machine.GuestUri("w"), 0x11, "0", "64k");
        await machine.KillAsync();

        // The files' timestamps fall into this boot, as after a power cut of a node whose clock was ahead.
        // The last probe of the former boot is just as new, which shows that the former boot changed them.
        File.Delete(directory.File("boot"));
        await machine.StartAsync();
        await Guest.ExpectAsync(machine.GuestUri("w"), 0x11, "0", "64k");
        await machine.KillAsync();

        File.SetLastWriteTimeUtc(
            Path.Combine(Path.GetDirectoryName(Path.GetDirectoryName(machine.DiskPath("w")))!, ".probe"), DateTime.UtcNow.AddHours(-1));
        await File.WriteAllTextAsync(directory.File("boot"), "22222222-2222-4333-8444-555555555555\n");
        await machine.StartAsync();
        VolumeStatus status = await machine.StatusAsync("w");
        status.State.ShouldBe(ReplicaState.Faulted);
        status.Fault.ShouldContain("before an agent opened it");
    }

    [Fact]
    public async Task A_record_with_a_lower_term_than_was_seen_is_not_used()
    {
        // Only a process can be killed.
        await agent.TerminateAsync();
        agent.Host = null;
        await agent.StartAsync();
        VolumeRecord first = Record.Read()!;
        byte[] old = await File.ReadAllBytesAsync(Record.Path);
        Record.TryReplace(first, first with { Term = 2 }).Done.ShouldBeTrue();
        await agent.Client.PrepareAsync(AgentPair.Request("v", 2, Role.Primary));
        await agent.KillAsync();
        await File.WriteAllBytesAsync(Record.Path, old);
        agent.Host = Hosted.Agent;
        await agent.StartAsync();
        await Eventually.TrueAsync(() => agent.Log.Contains("an old copy was", StringComparison.Ordinal), "the agent says so");
        (await agent.StatusAsync("v")).State.ShouldBe(ReplicaState.WaitingArbiter);
    }

    [Fact]
    public async Task A_record_with_a_newer_term_fences_the_primary_although_its_revision_is_lower()
    {
        VolumeRecord seen = Record.Read()!;
        Record.TryReplace(seen, seen with { Revision = 50, Initialized = true }).Done.ShouldBeTrue();
        await Eventually.TrueAsync(async () => (await agent.StatusAsync("v")).RecordRevision > seen.Revision, "it has read the record");

        File.Delete(Record.Path);
        Record.TryCreate(seen with { Term = 102, Primary = "b" }).Done.ShouldBeTrue();

        await Eventually.TrueAsync(async () => (await agent.StatusAsync("v")).State == ReplicaState.Fenced, "it is fenced");
    }

    private void ReplaceDisk()
    {
        File.Copy(Disk, Disk + ".copy");
        File.Move(Disk + ".copy", Disk, overwrite: true);
    }

    private async Task ExpectFaultAsync(string reason)
    {
        VolumeStatus status = await agent.StatusAsync("v");
        status.State.ShouldBe(ReplicaState.Faulted, agent.Log);
        status.Fault.ShouldContain(reason);
        (await Guest.IoAsync(agent.GuestUri("v"), "read 0 4k")).ExitCode.ShouldNotBe(0, "it serves nothing");
    }
}
