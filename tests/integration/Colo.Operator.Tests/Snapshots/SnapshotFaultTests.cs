using Colo.Contracts;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Snapshots;

[Trait("Run", "rare")]
public sealed class SnapshotFaultTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    private ClusterSnapshots User => new(Cluster);

    [Fact]
    public async Task A_group_keeps_its_point_in_time_if_the_operator_dies_between_two_members()
    {
        await HostNodesAsync("a", "b");
        await using MortalOperator first = await MortalOperator.StartAsync(
            Cluster, int.MaxValue, isStep: _ => false,
            hangs: request => request.Content?.Headers.ContentType?.MediaType == "application/merge-patch+json"
                && request.RequestUri!.AbsolutePath.EndsWith("/replicatedvolumesnapshots/w", StringComparison.Ordinal));
        foreach (string volume in (string[])["v", "w"])
        {
            await Cluster.CreateVolumeAsync(volume);
            await Cluster.PhaseAsync(volume, "Protected");
            await User.GuestAsync(volume, "write -P 1 0 1M");
            await User.CreateAsync(volume, new() { Volume = volume, Group = "both", GroupSize = 2 });
        }

        SnapshotStatus recorded = await User.ProtectedAsync("v");
        await first.DisposeAsync();
        (await User.GetAsync("w")).Metadata.Annotations.ShouldBeNull();
        await User.GuestAsync("w", "write -P 2 0 1M");
        await HostOperatorAsync();

        (await User.ProtectedAsync("w")).Time.ShouldBe(recorded.Time);
        await User.RestoreAsync("w", "copy");
        await User.GuestAsync("copy", "read -P 1 0 1M");
    }

    [Fact]
    public async Task An_attempt_that_was_not_recorded_is_removed_and_does_not_count_for_the_limit()
    {
        await HostNodesAsync("a", "b");
        TaskCompletionSource recording = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using MortalOperator first = await MortalOperator.StartAsync(
            Cluster, int.MaxValue, isStep: _ => false,
            hangs: request => request.Content?.Headers.ContentType?.MediaType == "application/merge-patch+json"
                && request.RequestUri!.AbsolutePath.EndsWith("/replicatedvolumesnapshots/s", StringComparison.Ordinal)
                && recording.TrySetResult());
        await ProtectedVolumeAsync("size: 16Mi, snapshots: {maxCount: 1}");
        await User.CreateAsync("s", new() { Volume = "v" });
        await recording.Task;
        await first.DisposeAsync();

        await HostOperatorAsync();

        await User.ProtectedAsync("s");
        await User.LayersAsync("v", 1);
    }

    [Fact]
    public async Task A_revert_is_not_repeated_if_the_operator_dies_before_its_answer()
    {
        await HostNodesAsync("a", "b");
        bool isRequested = false;
        await using MortalOperator first = await MortalOperator.StartAsync(
            Cluster, int.MaxValue, isStep: _ => false,
            hangs: request => Volatile.Read(ref isRequested)
                && request.RequestUri!.AbsolutePath.EndsWith("/replicatedvolumesnapshots/s/status", StringComparison.Ordinal));
        await ProtectedVolumeAsync();
        await User.TakeAsync("s", "v");
        Volatile.Write(ref isRequested, true);
        string request = await User.RequestRevertAsync("s");
        await User.FilledAsync("v");
        await first.DisposeAsync();
        await User.GuestAsync("v", "write -P 2 0 1M");

        await HostOperatorAsync();

        (await User.AnswerAsync("s", request)).Done.ShouldBeTrue();
        (await Cluster.StatusAsync("v", "recordFill.round")).ShouldBe("1");
        await User.GuestAsync("v", "read -P 2 0 1M");
    }

    [Fact]
    public async Task Snapshots_follow_both_copies_to_other_nodes()
    {
        await HostNodesAsync("a", "b");
        await HostOperatorAsync();
        await ProtectedVolumeAsync();
        string uid = $"{(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]}";
        foreach (int pattern in (int[])[1, 2])
        {
            await User.GuestAsync("v", $"write -P {pattern} 0 2M");
            await User.TakeAsync($"s{pattern}", "v");
        }

        await User.GuestAsync("v", "write -P 3 0 3M");
        await HostNodesAsync("c", "d");

        await Cluster.Admin.OutputAsync("label", "node", Cluster.Node("a"), Cluster.Node("b"), "colo.dev/excluded=true");

        await Eventually.TrueAsync(
            () => !File.Exists(Cluster["a"].DiskPath(uid)) && !File.Exists(Cluster["b"].DiskPath(uid)), "the former copies are deleted");
        foreach (int pattern in (int[])[1, 2])
        {
            await User.UntilAsync($"s{pattern}", status => status.Nodes.SequenceEqual([Cluster.Node("c"), Cluster.Node("d")]));
            await User.RestoreAsync($"s{pattern}", $"copy{pattern}");
            await User.GuestAsync($"copy{pattern}", $"read -P {pattern} 0 2M", "read -P 0 2M 14M");
        }
    }

    [Fact]
    public async Task A_volume_of_another_namespace_does_not_find_the_snapshot()
    {
        await HostNodesAsync("a", "b");
        string other = Cluster.Namespace + "-other";
        await Cluster.Server.CreateAsync("/api/v1/namespaces", other);
        await HostOperatorAsync($"--watch-namespaces={Cluster.Namespace},{other}");
        await ProtectedVolumeAsync();
        await User.TakeAsync("s", "v");

        await Cluster.Admin.ApplyAsync(
            $"{{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {{name: v, namespace: {other}}}, "
            + "spec: {size: 16Mi, source: {snapshot: s}}}");

        string path = $"/apis/colo.dev/v1alpha1/namespaces/{other}/replicatedvolumes/v";
        await Eventually.TrueAsync(
            async () => $"{(await Cluster.Server.SendAsync(HttpMethod.Get, path)).Body}"
                .Contains($"The snapshot {other}/s does not exist", StringComparison.Ordinal),
            "the restore is refused");
    }
}
