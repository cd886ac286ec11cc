using Colo.Contracts;
using Colo.Control;
using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Control.Tests.Execution;

/// <summary>The second copy is resyncing when the primary dies, with real agents and a real NBD client.</summary>
public sealed class MovedCopyTests
{
    [Fact]
    public async Task If_the_primary_dies_while_a_lost_copy_is_replaced_a_forced_failover_serves_every_acknowledged_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        (string primary, string former) = await WriteAsync(volume);

        await volume[former].KillAsync();
        volume.Excluded.Add(former);
        await volume.UntilAsync(_ => volume.Record.Secondary != former, "the copy gets another node");
        await DieAtTenPercentAsync(volume, primary);
        await volume[former].StartAsync();
        await volume.UntilAsync(
            r => r.Status.Message.Contains($"{former} holds a complete older copy", StringComparison.Ordinal),
            "the status says which copy can be used");
        await ForceAsync(volume);

        volume.Record.Primary.ShouldBe(former);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    [Fact, Trait("Run", "rare")]
    public async Task If_the_primary_dies_while_a_copy_is_filled_again_a_forced_failover_serves_every_acknowledged_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        (string primary, string secondary) = await WriteAsync(volume);

        volume.Intent = VolumeIntent.None with { Resync = secondary };
        await volume.UntilAsync(_ => volume.Settled.Any(s => s is { Verb: RequestVerb.Resync, Done: true }), "the resync has begun");
        await DieAtTenPercentAsync(volume, primary);
        await ForceAsync(volume);

        volume.Record.Primary.ShouldBe(secondary);
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    [Fact, Trait("Run", "rare")]
    public async Task If_the_target_of_a_forced_failover_during_a_resync_dies_the_former_primary_serves_again_with_every_write()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync();
        (string primary, string target) = await WriteAsync(volume);
        volume.Intent = VolumeIntent.None with { Resync = target };
        await volume.UntilAsync(r => r.Status.Resync is { Percent: > 0 and < 100 }, "the resync has begun");
        await Guest.WriteAsync(volume.GuestUri(), 0x66);
        await DieAtTenPercentAsync(volume, primary);
        volume.KillWhenRecordedAsPrimary(target);

        volume.Intent = VolumeIntent.None with { Failover = new FailoverRequest(1, null, VolumeFixture.Uid, AcceptDataLoss: true) };
        await volume.UntilAsync(_ => volume.Record.Primary == target, "the record names the target");
        await volume[primary].StartAsync();

        await volume.UntilAsync(
            r => volume.Record.Primary == primary && r.Status.Endpoint?.Uri is not null, "the former primary serves again by itself");
        await Guest.ExpectAsync(volume.GuestUri(), 0x66);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(true)]
    [InlineData(false)]
    public async Task If_the_primary_dies_while_an_old_copy_is_filled_again_the_copy_that_it_replaces_is_promoted_or_kept(bool isUp)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        string oldest = volume.Record.Secondary;
        await ReplaceDeadSecondaryAsync(volume);
        (string primary, string newer) = await WriteAsync(volume);
        await volume[newer].KillAsync();
        await Eventually.TrueAsync(() => volume.Record.SecondaryState == SecondaryState.Stale, "the primary is degraded");
        await volume[oldest].StartAsync();
        volume.Excluded.SymmetricExceptWith([oldest, newer]);
        await volume.UntilAsync(_ => volume.Record.Secondary == oldest, "the copy moves back");
        await DieAtTenPercentAsync(volume, primary);
        if (!isUp)
        {
            await ForceAsync(volume);
            volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Resync = new ResyncSpec() } };
            await volume[primary].StartAsync();
            await volume.UntilAsync(r => r.Status.Phase == VolumePhase.Protected, "the former primary is overwritten");
            await volume[newer].StartAsync();
            await volume.UntilAsync(r => r.Deleted.Contains(newer), "the leftover is removed");
            volume.Events.ShouldContain(e => e.Reason == VolumeEvent.ReplicaSetAside);
            return;
        }

        await volume[newer].StartAsync();

        await volume.UntilAsync(
            r => r.Status.Message.Contains($"{newer} holds a complete older copy", StringComparison.Ordinal), "the status offers it");
        await ForceAsync(volume);

        await Guest.ExpectAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_record_restored_from_before_a_move_costs_no_current_copy(bool isNewCopyUp)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        (string primary, string replaced) = (volume.Record.Primary, volume.Record.Secondary);
        byte[] backup = await File.ReadAllBytesAsync(volume.Records.Path);
        await ReplaceDeadSecondaryAsync(volume);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        string current = volume.Record.Secondary;
        await volume[primary].KillAsync();
        await (isNewCopyUp ? Task.CompletedTask : volume[current].KillAsync());

        await RestoreAsync(volume, backup, current);
        await volume[replaced].StartAsync();
        await volume.RestartControlPlaneAsync();

        if (isNewCopyUp)
        {
            await volume.UntilAsync(
                r => r.Plan is { State: VolumeState.RecordLost } || volume.Record.Primary == replaced, "the restore is detected");
            volume.Record.Primary.ShouldBe(primary);
            return;
        }

        await volume.UntilAsync(r => volume.Record.Primary == replaced && r.Status.Endpoint?.Uri is not null, "the old copy serves");
        await volume[primary].StartAsync();
        await volume.UntilAsync(
            r => r.Status.Message.Contains($"{primary} is refused: it was in use", StringComparison.Ordinal), "the status names the copy");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_record_restored_from_before_a_move_does_not_hide_a_failover_to_the_new_copy(bool isNewCopyUp)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        (string former, string replaced) = (volume.Record.Primary, volume.Record.Secondary);
        byte[] backup = await File.ReadAllBytesAsync(volume.Records.Path);
        await ReplaceDeadSecondaryAsync(volume);
        string current = volume.Record.Secondary;
        await volume[former].KillAsync();
        await volume.UntilAsync(r => r.Seen.Replicas.Any(v => v.IsPrimaryOf(2) && v.Serves), "the new copy serves");
        await (isNewCopyUp ? Task.CompletedTask : volume[current].KillAsync());

        await RestoreAsync(volume, backup, current);
        await Task.WhenAll(volume[former].StartAsync(), volume[replaced].StartAsync());
        await volume.RestartControlPlaneAsync();

        await volume.UntilAsync(
            r => r.Plan?.State == VolumeState.RecordLost && r.Status.Message.Contains(current, StringComparison.Ordinal),
            "the status names the new copy");
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task A_leftover_is_set_aside_only_if_the_primary_lacks_its_writes(bool isForced)
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        (string primary, string leftover) = (volume.Record.Primary, volume.Record.Secondary);
        await ReplaceDeadSecondaryAsync(volume);
        if (isForced)
        {
            string oldest = leftover;
            leftover = volume.Record.Secondary;
            await Task.WhenAll(volume[primary].KillAsync(), volume[leftover].KillAsync(), volume[oldest].StartAsync());
            volume.Excluded.Clear();
            await volume.UntilAsync(
                r => r.Plan?.State == VolumeState.PrimaryLost && r.Seen.Replicas.Any(v => v.Node == oldest && v.Content.Length > 0),
                "only the oldest copy answers");
            await ForceAsync(volume);
            await volume[primary].StartAsync();
        }

        await volume[leftover].StartAsync();
        await volume.UntilAsync(r => r.Deleted.Contains(leftover), "the leftover is removed");

        Directory.Exists(Path.Combine(volume[leftover].PoolDirectory, ".set-aside")).ShouldBe(isForced);
        volume.Events.Any(e => e.Reason == VolumeEvent.ReplicaSetAside).ShouldBe(isForced);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_event_says_that_a_leftover_is_set_aside_for_a_block_that_the_primary_cannot_read()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        string leftover = volume.Record.Secondary;
        SilentDamage.Apply(volume[volume.Record.Primary].DiskPath(VolumeFixture.Uid), 0);
        await ReplaceDeadSecondaryAsync(volume);

        await volume[leftover].StartAsync();
        await volume.UntilAsync(r => r.Deleted.Contains(leftover), "the leftover is removed");

        string kept = Directory.GetDirectories(Path.Combine(volume[leftover].PoolDirectory, ".set-aside")).ShouldHaveSingleItem();
        await Guest.ExpectAsync(Path.Combine(kept, "disk.raw"), 0x5a);
        volume.Events.Single(e => e.Reason == VolumeEvent.ReplicaSetAside).Message.ShouldContain("damaged on the primary");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_status_names_a_newer_copy_outside_a_restored_record_whatever_its_revision()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilProtectedAsync();
        (string primary, string replaced) = (volume.Record.Primary, volume.Record.Secondary);
        byte[] backup = await File.ReadAllBytesAsync(volume.Records.Path);
        await ReplaceDeadSecondaryAsync(volume);
        (string newer, long revision) = (volume.Record.Secondary, volume.Record.Revision);
        await Task.WhenAll(volume[primary].KillAsync(), volume[newer].KillAsync());
        await RestoreAsync(volume, backup, newer);
        volume.Records.TryReplace(volume.Record, volume.Record with { Revision = revision + 1 });
        await volume[replaced].StartAsync();
        await volume.RestartControlPlaneAsync();
        await volume.UntilAsync(r => volume.Record.Primary == replaced && r.Status.Endpoint?.Uri is not null, "the old copy serves");

        await volume[newer].StartAsync();

        await volume.UntilAsync(
            r => r.Status.Message.Contains(
                $"{newer} is not in the record but reports a copy that may be newer", StringComparison.Ordinal),
            "the status names the copy");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_status_names_the_former_copies_of_a_volume_that_a_restore_has_placed_again()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 4);
        await volume.UntilProtectedAsync();
        string former = volume.Record.Primary;
        await Task.WhenAll(volume[former].KillAsync(), volume[volume.Record.Secondary].KillAsync());
        File.Delete(volume.Records.Path);
        volume.Volume = volume.Volume with { Status = null };
        volume.Holders.Clear();
        await volume.RestartControlPlaneAsync();
        await volume.UntilProtectedAsync();

        await volume[former].StartAsync();

        await volume.UntilAsync(
            r => r.Status.Message.Contains($"{former} has a copy from before", StringComparison.Ordinal), "the status names the copy");
    }

    /// <param name="unknown">The node that got its copy after the backup.</param>
    private static Task RestoreAsync(VolumeFixture volume, byte[] backup, string unknown)
    {
        volume.Volume = volume.Volume with { Status = null };
        volume.Holders.Remove(unknown);
        volume.Excluded.Clear();
        return File.WriteAllBytesAsync(volume.Records.Path, backup);
    }

    private static async Task ReplaceDeadSecondaryAsync(VolumeFixture volume)
    {
        string dead = volume.Record.Secondary;
        await volume[dead].KillAsync();
        volume.Excluded.Add(dead);
        await volume.UntilAsync(_ => volume.Record.Secondary != dead, "the copy gets another node");
        await volume.UntilProtectedAsync();
    }

    /// <summary>Afterwards, all acknowledged writes are on both copies.</summary>
    private static async Task<(string Primary, string Secondary)> WriteAsync(VolumeFixture volume)
    {
        await volume.UntilProtectedAsync();
        await Guest.WriteAsync(volume.GuestUri(), 0x5a, lengthMebibytes: 8);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Resync = new ResyncSpec { MaxBytesPerSecond = 1 << 20 } } };
        await volume.UntilAsync(r => r.Plan is { Actions.Count: 0 }, "the limit of resyncs is in force");
        return (volume.Record.Primary, volume.Record.Secondary);
    }

    private static async Task DieAtTenPercentAsync(VolumeFixture volume, string primary)
    {
        await volume.UntilAsync(r => r.Status.Resync is { Percent: >= 10 }, "a part of the new copy is filled");
        await volume[primary].KillAsync();

        // Until then, its last report says that it serves, and a forced failover is refused.
        await Eventually.TrueAsync(() => !volume.Watcher.Describe(primary).Answers, "the watcher has lost the primary");
    }

    private static async Task ForceAsync(VolumeFixture volume)
    {
        volume.Intent =
            VolumeIntent.None with { Failover = new FailoverRequest(volume.Record.Term, null, VolumeFixture.Uid, AcceptDataLoss: true) };
        await volume.UntilAsync(_ => volume.Settled.Any(s => s.Verb == RequestVerb.Failover), "the request is answered");
        volume.Settled.Last(s => s.Verb == RequestVerb.Failover).Done.ShouldBeTrue(volume.Settled[^1].Message);
    }
}
