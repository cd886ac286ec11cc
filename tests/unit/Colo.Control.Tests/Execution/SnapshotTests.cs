using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>A node's pool is reverted to a snapshot, with real agents and a real NBD client. No verify helps.</summary>
[Trait("Run", "rare")]
public sealed class SnapshotTests
{
    [Theory]
    [InlineData(Role.Primary, true)]
    [InlineData(Role.Primary, false)]
    [InlineData(Role.Secondary, true)]
    public async Task A_node_that_is_reverted_to_a_snapshot_loses_no_flushed_write(Role role, bool isRunning)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        VerifySpec never = new() { Interval = Duration.FromSeconds(0) };
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Verify = never } };
        await volume.UntilProtectedAsync();
        string node = role == Role.Primary ? volume.Record.Primary : volume.Record.Secondary;
        await (isRunning ? Task.CompletedTask : volume[node].TerminateAsync());
        await volume.PoolOf(node).TakeSnapshotAsync();
        await (isRunning ? Task.CompletedTask : volume[node].StartAsync());
        await Guest.WriteAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);

        // A clean stop empties the primary's activity log, so that only the sync points reveal the revert.
        await volume[volume.Record.Primary].TerminateAsync();
        await (role == Role.Primary ? Task.CompletedTask : volume[node].KillAsync());
        await volume.PoolOf(node).RevertAsync();
        Directory.Delete(volume[node].BufferDirectory, recursive: true);
        await volume[node].StartAsync();
        await (role == Role.Primary ? Task.CompletedTask : volume[volume.Record.Primary].StartAsync());
        await volume.RestartControlPlaneAsync();
        await volume.UntilProtectedAsync();

        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
        volume.Intent = VolumeIntent.None with { SwitchOverTo = volume.Record.Secondary };
        await volume.UntilAsync(r => volume.Intent.SwitchOverTo is null && r.Status.Phase == VolumePhase.Protected, "it has switched over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public async Task A_primary_that_is_reverted_with_the_record_to_before_a_growth_loses_no_flushed_write(bool isRunning)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await volume.UntilProtectedAsync();
        string node = volume.Record.Primary;
        await (isRunning ? Task.CompletedTask : volume[node].TerminateAsync());
        Func<Task> revertAsync = await TakeSnapshotWithRecordAsync(volume);
        await (isRunning ? Task.CompletedTask : volume[node].StartAsync());
        ByteQuantity larger = new(32 << 20);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Size = larger } };
        await volume.UntilAsync(
            r => r.Plan?.State == VolumeState.Protected && r.Seen.Replicas.All(c => c.SizeBytes == larger.Bytes), "it has grown");
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        await revertAsync();

        await volume.UntilAsync(r => r.Seen.Replicas.Any(c => c is { Serves: true, Suspended: false }), "a copy serves");
        volume.Record.Primary.ShouldNotBe(node);
        await volume.UntilAsync(r => r.Status.Endpoint?.Uri is not null, "the status has the endpoint");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact]
    public async Task A_primary_that_is_reverted_with_the_record_to_the_middle_of_a_resync_does_not_serve()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await BeginSlowResyncAsync(volume, 0x11);
        string newer = volume.Record.Secondary;
        Func<Task> revertAsync = await TakeSnapshotWithRecordAsync(volume);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Resync = new ResyncSpec() } };
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);

        await revertAsync();

        VolumeOutcome outcome = await volume.UntilAsync(
            r => r.Status.Message.Contains($"{newer} has writes", StringComparison.Ordinal)
                || r.Seen.Replicas.Any(c => c is { Serves: true, Suspended: false }),
            "the copies are compared");
        outcome.Status.Phase.ShouldBe(VolumePhase.Faulted);
        volume.Intent = VolumeIntent.None with { Failover = new(volume.Record.Term, null, VolumeFixture.Uid, AcceptDataLoss: true) };
        await volume.UntilAsync(r => volume.Record.Primary == newer && r.Status.Phase == VolumePhase.Protected, "it has failed over");
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);
    }

    [Fact]
    public async Task A_forced_failover_promotes_a_reverted_copy_if_the_newer_one_is_lost()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await volume.UntilProtectedAsync();
        (string reverted, string newer) = (volume.Record.Primary, volume.Record.Secondary);
        await Guest.WriteAsync(volume.GuestUri(), 0x11);
        await volume.PoolOf(reverted).TakeSnapshotAsync();
        await volume[reverted].TerminateAsync();
        await volume.PoolOf(reverted).RevertAsync();
        Directory.Delete(volume[reverted].BufferDirectory, recursive: true);
        await volume[reverted].StartAsync();
        await Eventually.TrueAsync(
            async () => (await volume[reverted].StatusAsync(VolumeFixture.Uid)).Fault.Contains("older copy", StringComparison.Ordinal),
            "the secondary reveals the revert");
        await volume.UntilAsync(_ => volume.Record.Primary == newer, "the newer copy takes over");
        await volume[newer].KillAsync();
        await volume.UntilAsync(r => r.Seen.Replicas.Any(c => c.Node == newer && !c.Answers), "the death is noticed");
        VolumeAction demote = new VolumeAction.PrepareSecondary(reverted, volume.Record.Term, newer);
        (await volume.Executor().DoAsync(demote, (await volume.ReconcileAsync()).Seen, CancellationToken.None)).Done.ShouldBeTrue();

        volume.Intent = VolumeIntent.None with { Failover = new(volume.Record.Term, null, VolumeFixture.Uid, AcceptDataLoss: true) };

        await volume.UntilAsync(
            r => r.Seen.Replicas.Any(c => c.Node == reverted && c.Serves) && r.Status.Endpoint?.Uri is not null, "the old copy serves");
        await Guest.ExpectAsync(volume.GuestUri(), 0x11);
    }

    [Fact]
    public async Task A_copy_that_is_set_aside_during_a_resync_keeps_its_complete_content()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await volume.UntilProtectedAsync();
        string node = volume.Record.Secondary;
        await Guest.WriteAsync(volume.GuestUri(), 0x22, lengthMebibytes: 8);
        await volume[node].TerminateAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x33, lengthMebibytes: 8);
        await LimitResyncAsync(volume);
        await volume[node].StartAsync();
        VolumeOutcome last = await volume.UntilAsync(r => r.Status.Resync is { Percent: >= 10 and < 100 }, "a part is copied");
        await volume[volume.Record.Primary].KillAsync();

        ActionOutcome outcome = await volume.Executor().DoAsync(
            new VolumeAction.DeleteReplica(node, volume.Record.Term, volume.Record), last.Seen, CancellationToken.None);

        outcome.Done.ShouldBeTrue(outcome.Message);
        string kept = Directory.GetDirectories(Path.Combine(volume[node].PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        (await File.ReadAllBytesAsync(Path.Combine(kept, "disk.raw")))[..(8 << 20)].Distinct().ShouldBe([(byte)0x22]);
    }

    [Fact, Trait("Sample", "ci")]
    public async Task A_rebuilt_record_still_rejects_a_reverted_primary()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume = await VolumeFixture.StartAsync(canLosePower: true);
        await volume.UntilProtectedAsync();
        string node = volume.Record.Primary;
        await volume[node].TerminateAsync();
        await volume.PoolOf(node).TakeSnapshotAsync();
        await volume[node].StartAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await volume[node].TerminateAsync();
        await volume.PoolOf(node).RevertAsync();
        Directory.Delete(volume[node].BufferDirectory, recursive: true);
        await volume[node].StartAsync();
        await Eventually.TrueAsync(
            async () => (await volume[node].StatusAsync(VolumeFixture.Uid)).Fault.Contains("older copy", StringComparison.Ordinal),
            "the record rejects it");
        string content = volume.Record.Content;

        File.Delete(volume.Records.Path);
        await volume.RestartControlPlaneAsync();
        await volume.UntilAsync(_ => volume.Records.Read() is not null, "the record is rebuilt");

        volume.Record.Content.ShouldBe(content);
    }

    [Fact]
    public async Task A_newer_copy_is_kept_for_good_if_it_was_replaced_while_a_reverted_primary_served()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "mounting a pool needs root");
        await using VolumeFixture volume =
            await VolumeFixture.StartAsync(nodes: 3, canLosePower: true, arguments: ["--takeover-timeout", "1s"]);
        await volume.UntilProtectedAsync();
        (string reverted, string newer) = (volume.Record.Primary, volume.Record.Secondary);
        await volume.PoolOf(reverted).TakeSnapshotAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await volume[reverted].TerminateAsync();
        await volume[newer].KillAsync();
        await volume.PoolOf(reverted).RevertAsync();
        Directory.Delete(volume[reverted].BufferDirectory, recursive: true);
        await volume[reverted].StartAsync();
        volume.Excluded.Add(newer);
        await volume.UntilAsync(r => volume.Record.Secondary != newer && r.Status.Phase == VolumePhase.Protected, "it is replaced");

        VolumeObservation withoutCopy = (await volume.ReconcileAsync()).Seen;
        await volume[newer].StartAsync();
        await Eventually.TrueAsync(
            async () => volume.Watcher.Describe(newer).Answers && await volume[newer].FindStatusAsync(VolumeFixture.Uid) is not null,
            "the copy is back");
        VolumeAction early = new VolumeAction.DeleteReplica(newer, volume.Record.Term, volume.Record);
        (await volume.Executor().DoAsync(early, withoutCopy, CancellationToken.None)).Done.ShouldBeFalse("it was not compared");
        await volume.UntilAsync(r => r.Deleted.Contains(newer), "the leftover is removed");

        volume.Events.ShouldContain(e => e.Reason == VolumeEvent.ReplicaSetAside);
        Directory.GetDirectories(Path.Combine(volume[newer].PoolDirectory, ".set-aside"), "kept-*").ShouldHaveSingleItem();
    }

    /// <summary>The primary's node also runs the control plane. Returns the function that reverts both.</summary>
    private static async Task<Func<Task>> TakeSnapshotWithRecordAsync(VolumeFixture volume)
    {
        (string node, ReplicatedVolume resource) = (volume.Record.Primary, volume.Volume);
        await volume.PoolOf(node).TakeSnapshotAsync();
        byte[] record = await File.ReadAllBytesAsync(volume.Records.Path);
        return async () =>
        {
            await volume[node].KillAsync();
            await volume.PoolOf(node).RevertAsync();
            Directory.Delete(volume[node].BufferDirectory, recursive: true);
            await File.WriteAllBytesAsync(volume.Records.Path, record);
            volume.Volume = resource;
            await volume[node].StartAsync();
            await volume.RestartControlPlaneAsync();
        };
    }

    private static async Task BeginSlowResyncAsync(VolumeFixture volume, byte content)
    {
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), content, lengthMebibytes: 8);
        await LimitResyncAsync(volume);
        volume.Intent = VolumeIntent.None with { Resync = volume.Record.Secondary };
        await volume.UntilAsync(r => r.Status.Resync is { Percent: >= 10 and < 100 }, "a part is copied");
    }

    private static Task<VolumeOutcome> LimitResyncAsync(VolumeFixture volume)
    {
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Resync = new ResyncSpec { MaxBytesPerSecond = 1 << 20 } } };
        return volume.UntilAsync(r => r.Plan is { Actions.Count: 0 }, "the limit of resyncs is in force");
    }
}
