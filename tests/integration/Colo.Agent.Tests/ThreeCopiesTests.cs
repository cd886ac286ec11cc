using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Disks;
using static Colo.Agent.Tests.AgentPair;
using static Colo.Agent.Tests.AgentTrio;

namespace Colo.Agent.Tests;

public class ThreeCopiesTests
{
    private const int BlockBytes = 4096;

    [Theory]
    [InlineData("b", "c")]
    [InlineData("c", "b")]
    public async Task A_copy_that_was_away_gets_only_what_changed_and_the_other_stays_in_sync(string lost, string kept)
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await trio.On(lost).KillAsync();
        await Guest.WriteAsync(trio.GuestUri, 0x22, "9M", "64k");
        (trio.Record.Secondary, trio.Record.SecondaryState).ShouldBe((kept, SecondaryState.InSync));
        trio.Record.StateOf(lost).ShouldBe(SecondaryState.Stale);

        await trio.On(lost).StartAsync();
        (await trio.AttachAsync(lost)).ShouldBeInRange(64 << 10, 1 << 20);

        trio.Record.Candidates.Count.ShouldBe(2);
        await trio.ExpectEqualDisksAsync();
    }

    [Theory]
    [InlineData("b", "c")]
    [InlineData("c", "b")]
    public async Task After_a_failover_under_load_the_survivor_and_the_former_primary_become_equal_without_a_full_pass(
        string promoted, string survivor)
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await using GuestWriter writer = GuestWriter.Start(trio.GuestUri, new() { Reconnect = false, Workers = 8 });
        await writer.WaitForWritesAsync(100);
        await trio.A.KillAsync();
        await writer.WaitForFailureAsync();

        await trio.FailOverAsync(promoted);
        (await trio.AttachAsync(survivor)).ShouldBeLessThan(SizeBytes);
        await trio.A.StartAsync();
        (await trio.AttachAsync("a")).ShouldBeLessThan(SizeBytes);

        await trio.ExpectEqualDisksAsync();
        await using GuestWriter reader = GuestWriter.Start(trio.GuestUri, journal: writer.Journal);
        await reader.VerifyAsync();
    }

    [Fact]
    public async Task With_one_copy_away_the_other_takes_over_with_every_write_and_the_absent_one_is_compared()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await trio.B.KillAsync();
        await Guest.WriteAsync(trio.GuestUri, 0x22, "9M", "64k");
        await trio.A.KillAsync();

        await trio.FailOverAsync("c");
        await Guest.ExpectAsync(trio.GuestUri, 0x22, "9M", "64k");
        await trio.B.StartAsync();
        (await trio.AttachAsync("b")).ShouldBe(SizeBytes);

        await trio.ExpectEqualDisksAsync();
    }

    [Fact]
    public async Task After_both_secondaries_died_at_once_either_returns_first_and_both_get_only_what_changed()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await Task.WhenAll(trio.B.KillAsync(), trio.C.KillAsync());
        await Guest.WriteAsync(trio.GuestUri, 0x22, "9M", "64k");
        trio.Record.Candidates.ShouldBeEmpty();

        await Task.WhenAll(trio.B.StartAsync(), trio.C.StartAsync());
        (await trio.AttachAsync("c")).ShouldBeLessThan(1 << 20);
        await Guest.WriteAsync(trio.GuestUri, 0x23, "10M", "64k");
        (await trio.AttachAsync("b")).ShouldBeLessThan(1 << 20);

        await trio.ExpectEqualDisksAsync();
    }

    [Fact]
    public async Task A_restarted_primary_rejoins_the_copy_that_answers_and_the_other_gets_only_what_changed()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await trio.A.KillAsync();
        await trio.B.KillAsync();
        await trio.A.StartAsync();
        await Guest.WriteAsync(trio.GuestUri, 0x22, "9M", "64k");
        trio.Record.Candidates.ShouldBe(["c"]);

        await trio.B.StartAsync();
        (await trio.AttachAsync("b")).ShouldBeLessThan(1 << 20);

        await trio.ExpectEqualDisksAsync();
    }

    [Fact]
    public async Task A_copy_that_was_removed_from_the_record_is_detached_and_the_other_stays_in_sync()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        trio.Change(record => record.Without("b"));

        VolumeStatus status = await trio.A.Client.DetachSecondaryAsync(new() { Volume = Ref(Uid, 1), Node = "b" });
        await Guest.WriteAsync(trio.GuestUri, 0x22, "0", "64k");

        (status.State, status.Peer.Node, status.Connected, status.Error).ShouldBe((ReplicaState.Running, "c", true, null));
        trio.Record.Secondaries.ShouldBe([new("c", SecondaryState.InSync)]);
        await trio.ExpectEqualDisksAsync();
        await Guest.ExpectDiskAsync(trio.B.DiskPath(Uid), 0x11, "0", "64k");
    }

    [Fact]
    public async Task Only_a_replica_that_wants_three_copies_gets_the_state_version_that_older_agents_reject()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();

        new[] { trio.B, trio.C }.Select(
            agent => new StoredReplicaFile(Path.Combine(agent.PoolDirectory, Uid, "replica.state")).Read()!.Version)
            .ShouldBe([2, 3]);
    }

    [Fact]
    public async Task A_block_that_is_damaged_on_two_copies_is_read_and_repaired_from_the_third()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        foreach (long offset in new long[] { 0, 1 << 20 })
        {
            SilentDamage.Apply(trio.A.DiskPath(Uid), offset);
            SilentDamage.Apply(trio.B.DiskPath(Uid), offset, DamageKind.Zeroed);
        }

        await Guest.ExpectAsync(trio.GuestUri, 0x11, "0", $"{BlockBytes}");
        VerifyReport report = await SilentDamage.VerifyAsync(trio.A, Uid);

        report.State.ShouldBe(VerifyState.Completed, report.Message);
        await trio.ExpectEqualDisksAsync();
        await Guest.ExpectDiskAsync(trio.B.DiskPath(Uid), 0x11, "0", "8M");
    }

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    [InlineData("c")]
    public async Task Two_equal_copies_outvote_a_third_whose_checksum_fits_its_wrong_block(string wrong)
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await ChangeUnnoticedAsync(trio.On(wrong), 1 << 20);

        VerifyReport report = await SilentDamage.VerifyAsync(trio.A, Uid);

        (report.State, report.Message).ShouldBe((VerifyState.Completed, $"two equal copies outvoted 4.0 KiB on {wrong}"));
        (await trio.A.StatusAsync(Uid)).SavedBlocks.Blocks.ShouldBe(0);
        await trio.ExpectEqualDisksAsync();
        await Guest.ExpectAsync(trio.GuestUri, 0x11, "0", "8M");
    }

    [Fact]
    public async Task If_all_three_copies_differ_both_other_versions_are_saved_until_a_user_chooses()
    {
        await using AgentTrio trio = await AgentTrio.StartAsync();
        await ChangeUnnoticedAsync(trio.B, 0);
        await ChangeUnnoticedAsync(trio.C, 100);

        (await SilentDamage.VerifyAsync(trio.A, Uid)).State.ShouldBe(VerifyState.Completed);

        await trio.ExpectEqualDisksAsync();
        foreach (AgentUnderTest agent in new[] { trio.A, trio.B, trio.C })
        {
            await Eventually.TrueAsync(async () => (await agent.StatusAsync(Uid)).SavedBlocks.Blocks == 2, $"{agent.Node} has saved both");
        }

        (await SilentDamage.VerifyAsync(trio.A, Uid, BlockChoice.Primary)).State.ShouldBe(VerifyState.Completed);
        (await trio.C.StatusAsync(Uid)).SavedBlocks.Blocks.ShouldBe(0);
    }

    /// <summary>Adds the polynomial of CRC-32C to bytes of 0x11, which keeps the checksum of their block.</summary>
    private static async Task ChangeUnnoticedAsync(AgentUnderTest agent, long offset)
    {
        await using FileStream disk = new(agent.DiskPath(Uid), FileMode.Open, FileAccess.Write, FileShare.ReadWrite) { Position = offset };
        await disk.WriteAsync(Convert.FromHexString("F176EC0501").Select(bits => (byte)(bits ^ 0x11)).ToArray());
    }
}
