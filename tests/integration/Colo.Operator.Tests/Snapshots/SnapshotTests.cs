using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Snapshots;

public sealed class SnapshotTests(KubeApiServerFixture kube, KeptCluster kept) : SharedClusterTest(kube, kept)
{
    private ClusterSnapshots User => new(Cluster);

    private string Snapshot => VolumeName + "-monday";

    private string Copy => VolumeName + "-copy";

    /// <summary>The deletion of a namespace also deletes all of them at once.</summary>
    public override async ValueTask DisposeAsync()
    {
        await User.DeleteVolumeAsync();
        await User.DeleteAsync();
        await base.DisposeAsync();
        await Eventually.TrueAsync(async () => await User.NamesAsync() is [], "the snapshots of the test are deleted");
    }

    [Fact]
    public async Task A_snapshot_outlives_a_growth_and_the_deletion_of_its_volume()
    {
        SnapshotStatus taken = await OverwrittenSnapshotAsync();
        taken.Size.ShouldBe(new ByteQuantity(16 << 20));
        taken.Nodes.ShouldBe([Cluster.Node("a"), Cluster.Node("b")]);
        string series = $"colo_volume_snapshots{{namespace=\"{Cluster.Namespace}\",volume=\"{VolumeName}\"}} 1";
        await Eventually.TrueAsync(async () => (await Operator.GetAsync("/metrics")).Contains(series, StringComparison.Ordinal), series);
        await User.PatchVolumeAsync(VolumeName, "{'spec': {'size': '32Mi'}}");
        await Cluster.StatusIsAsync(VolumeName, "size", "32Mi");

        await User.DeleteVolumeAsync(VolumeName);
        await Cluster.EventAsync(VolumeName, "DeletionWaits");
        await User.VolumeSaysAsync(VolumeName, $"its snapshots are deleted: {Snapshot}");
        await User.RestoreAsync(Snapshot, Copy, "24Mi");
        await User.GuestAsync(Copy, "read -P 1 0 2M", "read -P 0 2M 22M");

        await User.DeleteAsync(Snapshot);
        await User.GoneAsync(Snapshot);
        await Eventually.TrueAsync(async () => !await Cluster.ExistsAsync(VolumeName), "the volume is gone");
    }

    [Fact]
    public async Task A_revert_brings_back_the_content_and_saves_the_former_one()
    {
        await OverwrittenSnapshotAsync();

        RevertStatus answer = await User.RevertAsync(Snapshot);

        answer.Done.ShouldBeTrue(answer.Message);
        await User.FilledAsync(VolumeName);
        await User.GuestAsync(VolumeName, "read -P 1 0 2M", "read -P 0 2M 14M");
        (await User.GetAsync(Snapshot)).Metadata.Annotations!.ContainsKey(ReplicatedVolumeSnapshot.RevertAnnotation).ShouldBeFalse();
        string safety = (await User.NamesAsync()).Except([Snapshot]).ShouldHaveSingleItem();
        answer.Message.ShouldEndWith(safety);
        (await User.RevertAsync(safety)).Done.ShouldBeTrue();
        await User.FilledAsync(VolumeName);
        await User.GuestAsync(VolumeName, "read -P 1 0 1M", "read -P 2 1M 2M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_refused_revert_says_why_and_changes_nothing()
    {
        await OverwrittenSnapshotAsync(", snapshots: {maxCount: 1}");

        (await User.RevertAsync(Snapshot, age: TimeSpan.FromMinutes(2))).Message.ShouldStartWith("expired");
        await User.PatchAsync(Snapshot, "{'metadata': {'annotations': {'colo.dev/revert': 'yes'}}}");
        (await User.AnswerAsync(Snapshot, "yes")).Message.ShouldContain("RFC 3339");
        (await User.RevertAsync(Snapshot)).Message.ShouldContain("spec.snapshots.maxCount");
        await Eventually.TrueAsync(async () => await User.NamesAsync() is [_], "the snapshot that was not taken is gone");
        await User.GuestAsync(VolumeName, "read -P 2 1M 2M");

        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(1);
        (await User.RevertAsync(Snapshot)).Message.ShouldContain("in use");
        await Cluster.EventAsync(Snapshot, "RevertRefused");
        (await Cluster.StatusAsync(VolumeName, "recordFill")).ShouldBeNull();
    }

    [Fact]
    public async Task A_group_waits_for_its_members_and_has_one_point_in_time()
    {
        string[] volumes = [VolumeName, VolumeName + "-log"];
        await Task.WhenAll(volumes.Select(volume => Cluster.CreateVolumeAsync(volume)));
        await Task.WhenAll(volumes.Select(volume => Cluster.PhaseAsync(volume, "Protected")));
        await User.CreateAsync("first", Member(volumes[0]));
        await User.ReasonAsync("first", "GroupIncomplete");
        await User.GuestAsync(VolumeName, "write -P 1 0 1M");

        await User.CreateAsync("second", Member(volumes[1]));

        (await User.ProtectedAsync("first")).Time.ShouldBe((await User.ProtectedAsync("second")).Time);
        await User.CreateAsync("late", Member(volumes[1]));
        (await User.ReasonAsync("late", "InvalidGroup")).Message.ShouldContain("was taken without this snapshot");
        await User.RestoreAsync("first", Copy);
        await User.GuestAsync(Copy, "read -P 1 0 1M");

        static SnapshotSpec Member(string volume) => new() { Volume = volume, Group = "both", GroupSize = 2 };
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_beyond_the_limit_waits_until_another_is_deleted()
    {
        await OverwrittenSnapshotAsync(", snapshots: {maxCount: 1}");
        await User.CreateAsync("tuesday", new() { Volume = VolumeName });
        (await User.ReasonAsync("tuesday", "LimitReached")).Phase.ShouldBe(SnapshotPhase.Pending);
        await Cluster.EventAsync("tuesday", "SnapshotWaits");

        await User.DeleteAsync(Snapshot);

        await User.ProtectedAsync("tuesday");
        await User.LayersAsync(VolumeName, 1);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_lost_object_that_is_restored_from_YAML_gets_its_former_content()
    {
        SnapshotStatus taken = await OverwrittenSnapshotAsync();
        ReplicatedVolumeSnapshot saved = await User.GetAsync(Snapshot);

        // A running operator would add its finalizer again.
        await Operator.SignalAsync("STOP");
        await User.PatchAsync(Snapshot, "{'metadata': {'finalizers': null}}");
        await User.DeleteAsync(Snapshot);
        await Operator.SignalAsync("CONT");
        await Cluster.EventAsync(VolumeName, "SnapshotOrphaned");
        await User.CreateAsync(Snapshot, saved.Spec, saved.Metadata.Annotations);

        (await User.ProtectedAsync(Snapshot)).Time.ShouldBe(taken.Time);
        await User.RestoreAsync(Snapshot, Copy);
        await User.GuestAsync(Copy, "read -P 1 0 2M");
        await User.DeleteAsync(Snapshot);
        await User.LayersAsync(VolumeName, 0);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_that_loses_its_annotation_is_not_taken_again()
    {
        SnapshotStatus taken = await OverwrittenSnapshotAsync();

        await User.PatchAsync(Snapshot, "{'metadata': {'annotations': null}}");

        await Eventually.TrueAsync(async () => (await User.GetAsync(Snapshot)).Metadata.Annotations is not null, "it is annotated");
        (await User.GetAsync(Snapshot)).Metadata.Annotations![ReplicatedVolumeSnapshot.IdAnnotation].ShouldBe(taken.Id);
        await User.LayersAsync(VolumeName, 1);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restore_names_a_missing_snapshot_and_a_volume_that_is_too_small()
    {
        await Cluster.CreateVolumeAsync(Copy, $"size: 8Mi, source: {{snapshot: {Snapshot}}}");
        await User.VolumeSaysAsync(Copy, $"The snapshot {Cluster.Namespace}/{Snapshot} does not exist");
        await OverwrittenSnapshotAsync();
        await User.VolumeSaysAsync(Copy, "It needs a size of 16Mi");

        await User.PatchVolumeAsync(Copy, "{'spec': {'size': '16Mi'}}");

        await User.FilledAsync(Copy);
        await User.GuestAsync(Copy, "read -P 1 0 2M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_deleted_snapshot_stays_until_its_restore_is_complete()
    {
        await OverwrittenSnapshotAsync();
        await Cluster.CreateVolumeAsync(Copy, $"size: 16Mi, source: {{snapshot: {Snapshot}}}, placement: {{nodeSelector: {{rack: none}}}}");
        await Cluster.PhaseAsync(Copy, "Pending");

        await User.DeleteAsync(Snapshot);
        await User.UntilAsync(Snapshot, status => status.Message.Contains($"until it is copied to {Copy}", StringComparison.Ordinal));
        await User.PatchVolumeAsync(Copy, "{'spec': {'placement': null}}");

        await User.FilledAsync(Copy);
        await User.GuestAsync(Copy, "read -P 1 0 2M");
        await User.GoneAsync(Snapshot);
        await User.LayersAsync(VolumeName, 0);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_says_that_its_volume_or_its_target_is_missing()
    {
        await User.CreateAsync(Snapshot, new() { Volume = VolumeName, BackupTarget = "offsite" });
        await User.ReasonAsync(Snapshot, "VolumeMissing");

        await ProtectedVolumeAsync();

        (await User.ReasonAsync(Snapshot, "NoTarget")).Phase.ShouldBe(SnapshotPhase.Uploading);
        await User.PatchAsync(Snapshot, "{'spec': {'backupTarget': null}}");
        (await User.ProtectedAsync(Snapshot)).Backup.ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_is_restored_after_a_failover_and_one_of_a_degraded_volume_reaches_both_copies()
    {
        await OverwrittenSnapshotAsync();
        (string primary, string secondary) = await PairAsync();

        await Cluster.Agents[primary].KillAsync();
        await Cluster.StatusIsAsync(VolumeName, "currentPrimary", secondary);
        await User.VolumeSaysAsync(VolumeName, $"snapshots lack a copy: {Snapshot}");
        await Cluster.CreateVolumeAsync(Copy, $"size: 16Mi, replicas: 1, source: {{snapshot: {Snapshot}}}");
        await User.FilledAsync(Copy);
        await User.GuestAsync(Copy, "read -P 1 0 2M", "read -P 0 2M 14M");

        await User.CreateAsync("degraded", new() { Volume = VolumeName });
        (await User.UntilAsync("degraded", status => status.Phase == SnapshotPhase.Ready)).Nodes.ShouldBe([secondary]);
        await User.GuestAsync(VolumeName, "write -P 3 0 4M");
        await Cluster.Agents[primary].StartAsync();
        await User.ProtectedAsync("degraded");
        await User.VolumeSaysAsync(VolumeName, "no snapshot lacks a copy");
        await User.RestoreAsync("degraded", Copy + "2");
        await User.GuestAsync(Copy + "2", "read -P 1 0 1M", "read -P 2 1M 2M", "read -P 0 3M 13M");
    }

    /// <summary>The snapshot has ones in the first 2 MiB. The volume then gets twos from 1 to 3 MiB.</summary>
    private async Task<SnapshotStatus> OverwrittenSnapshotAsync(string spec = "")
    {
        await ProtectedVolumeAsync("size: 16Mi" + spec);
        await User.GuestAsync(VolumeName, "write -P 1 0 2M");
        SnapshotStatus taken = await User.TakeAsync(Snapshot, VolumeName);
        await User.GuestAsync(VolumeName, "write -P 2 1M 2M");
        return taken;
    }
}
