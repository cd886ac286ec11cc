using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Real KubeVirt on claims. Only `make e2e-kubevirt` provides it.</summary>
public sealed class KubeVirtTests(KubeCluster cluster) : Scenario(cluster), IAsyncDisposable
{
    private const string Reason = "run make e2e-kubevirt";

    private readonly KubeVirtVm vm = new(cluster);
    private readonly SnapshotController snapshotController = new(cluster);

    public static bool HasKubeVirt => KubeVirtVm.Folder is not null;

    public static bool HasSnapshots => HasKubeVirt && SnapshotController.IsAvailable;

    [Fact(Skip = Reason, SkipUnless = nameof(HasKubeVirt))]
    public async Task KubeVirt_boots_and_migrates()
    {
        await vm.StartAsync();
        await vm.WaitMigratableAsync();
        await vm.MigrateAsync();
    }

    [Fact(Skip = Reason, SkipUnless = nameof(HasKubeVirt))]
    public async Task KubeVirt_loses_a_node()
    {
        await vm.StartAsync();
        await vm.RestartsAfterAsync(vm.Node.KillAsync);
    }

    [Fact(Skip = Reason, SkipUnless = nameof(HasKubeVirt))]
    public async Task KubeVirt_migrates_back_and_loses_that_node()
    {
        await vm.StartAsync();
        await vm.MigrateAsync();
        await vm.MigrateAsync();
        (await vm.LaunchersOnAsync(vm.Node)).ShouldBe(["Running", "Succeeded"], ignoreOrder: true);
        await vm.RestartsAfterAsync(vm.Node.KillAsync);
    }

    [Fact(Skip = Reason, SkipUnless = nameof(HasKubeVirt))]
    public async Task KubeVirt_hotplugs_a_disk_and_is_cut_off()
    {
        await vm.StartAsync(hotplugsData: true);
        await vm.RestartsAfterAsync(vm.Node.CutAsync);
    }

    [Fact(Skip = Reason, SkipUnless = nameof(HasKubeVirt))]
    public async Task KubeVirt_loses_agent_and_keeper_together()
    {
        await vm.StartAsync();
        string[] processes = [.. await vm.Node.PidsAsync("colo-agent.dll"), .. await vm.Node.PidsAsync("colo-keeper.dll")];
        await vm.RestartsAfterAsync(async () => (await Tool.RunAsync("/bin/kill", ["-KILL", .. processes])).EnsureSuccess());
    }

    [Fact(Skip = Reason + " with COLO_SNAPSHOTTER", SkipUnless = nameof(HasSnapshots))]
    public async Task KubeVirt_restores_a_snapshot_taken_under_writes()
    {
        // The operator creates the VolumeSnapshotClass while the VM boots.
        await snapshotController.InstallAsync();
        await vm.StartAsync();

        KubeVirtWriter early = vm.Writer;
        int before = early.Acknowledged;
        (await vm.SnapshotAsync()).ShouldBe(["root", "data"], ignoreOrder: true);
        int after = early.Acknowledged;
        KubeVirtWriter late = await vm.AddWriterAsync();

        await vm.RestoreAsync();

        // One record may have been on the disk before its answer arrived.
        int restored = (await early.FindStoredAsync(vm.Writer)).ShouldNotBeNull();
        restored.ShouldBeInRange(before, after + 1);
        (await late.FindStoredAsync(vm.Writer)).ShouldBeNull();
        Measurements.Add(FormattableString.Invariant($"{restored} of {early.Acknowledged} records restored, {before} required"));
    }

    /// <summary>Repairs the nodes first, because deleting a volume needs its agents. Deleting a snapshot needs the controller.</summary>
    async ValueTask IAsyncDisposable.DisposeAsync()
    {
        await using (snapshotController)
        await using (vm)
        {
            await DisposeAsync();
        }
    }
}
