using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests;

/// <summary>The life of a volume, with real agents and a real API server: created, protected, failed over, moved, deleted.</summary>
public sealed class LifeTests(KubeApiServerFixture kube, KeptCluster kept) : SharedClusterTest(kube, kept)
{
    [Fact]
    public async Task A_volume_is_made_protected_and_deleted()
    {
        await ProtectedVolumeAsync();
        (await Cluster.ConditionAsync(VolumeName, "Ready")).ShouldBe("True");
        (await Cluster.ConditionAsync(VolumeName, "Protected")).ShouldBe("True");
        (await Cluster.ConditionAsync(VolumeName, "Protected", "lastTransitionTime")).ShouldNotBeNullOrEmpty();
        (await Cluster.StatusAsync(VolumeName, "observedGeneration")).ShouldBe("1");
        (await Cluster.VolumeAsync(VolumeName))["status"]!["replicas"]!.AsArray().Select(replica => (string?)replica!["podIP"])
            .ShouldBe(["127.0.0.1", "127.0.0.1"]);
        await Cluster.EventAsync(VolumeName, "Provisioned");
        await Cluster.EventAsync(VolumeName, "Protected");

        await Cluster.Admin.OutputAsync("delete", "replicatedvolume", "-n", Cluster.Namespace, VolumeName, "--timeout=60s");
        (await Cluster.ExistsAsync(VolumeName)).ShouldBeFalse();
        foreach (AgentUnderTest agent in Cluster.Agents.Values)
        {
            Directory.EnumerateDirectories(agent.PoolDirectory).ShouldBeEmpty(agent.Node);
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task Volumes_that_are_created_together_are_not_placed_into_the_same_free_space()
    {
        string pools = Path.GetFullPath(Path.Combine(Cluster.Agents.Values.First().PoolDirectory, "../.."));
        long size = new DriveInfo(pools).AvailableFreeSpace * 6 / 10 >> 20;
        string[] names = ["one", "two", "three"];
        await Cluster.Admin.ApplyAsync(string.Join("\n---\n", names.Select(name => $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: {{name}}, namespace: {{Cluster.Namespace}}}
            spec: {size: {{size}}Mi}
            """)));

        await Eventually.TrueAsync(async () =>
            await CountAsync("message", m => m.Contains("left in storage pool", StringComparison.Ordinal)) == 2, "two find no room");
        await Eventually.TrueAsync(async () => await CountAsync("phase", p => p is "Syncing" or "Protected") == 1, "one is placed");

        async Task<int> CountAsync(string field, Func<string, bool> isSo) =>
            (await Task.WhenAll(names.Select(name => Cluster.StatusAsync(name, field)))).Count(value => isSo(value ?? ""));
    }

    [Fact]
    public async Task A_killed_primary_is_replaced_and_every_acknowledged_write_is_there()
    {
        (string primary, string secondary) = await ProtectedVolumeAsync();
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(200, "a guest writes");

        await Cluster.Agents[primary].KillAsync();
        await guest.WaitForWritesAsync(200, "the other node serves");
        Say($"from the kill to the next acknowledged write: {guest.LongestGap.TotalSeconds:0.00} s");
        (await PairAsync()).Primary.ShouldBe(secondary);
        (await Cluster.StatusAsync(VolumeName, "term")).ShouldBe("2");
        await Cluster.EventAsync(VolumeName, "FailedOver");
        await Cluster.EventAsync(VolumeName, "FailingOver");

        Cluster.Agents[primary].Launch();
        await Cluster.PhaseAsync(VolumeName, "Protected");
        await Cluster.EventAsync(VolumeName, "ResyncStarted");
        await guest.WaitForWritesAsync(200, "the guest goes on while and after the copy is made");
        await guest.VerifyAsync();
        (await Operator.GetAsync("/metrics")).ShouldContain("colo_failover_total{namespace=\"" + Cluster.Namespace);
        (await Operator.GetAsync("/metrics"))
            .ShouldContain($"colo_volume_phase{{namespace=\"{Cluster.Namespace}\",volume=\"{VolumeName}\",phase=\"Protected\"}} 1");
        (await Operator.GetAsync("/readyz")).ShouldBe("Healthy");
    }

    [Fact]
    public async Task A_cordoned_node_loses_its_primary_without_losing_a_write()
    {
        (string primary, string secondary) = await ProtectedVolumeAsync();
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(100, "a guest writes");

        await Cluster.Admin.OutputAsync("cordon", primary);
        await Cluster.StatusIsAsync(VolumeName, "currentPrimary", secondary);
        await Cluster.PhaseAsync(VolumeName, "Protected");
        await Cluster.EventAsync(VolumeName, "SwitchedOver");
        await guest.WaitForWritesAsync(100, "the guest goes on at the other node");
        await guest.VerifyAsync();
        (await Cluster.EventsAsync(VolumeName)).ShouldNotContain("FailedOver");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_finalizers_of_a_protected_volume_return_if_they_are_removed()
    {
        await ProtectedVolumeAsync();

        await Cluster.Admin.OutputAsync([
            "patch", "replicatedvolume", "-n", Cluster.Namespace, VolumeName, "--type=json", "-p",
            """[{"op":"remove","path":"/metadata/finalizers"}]"""]);

        await Eventually.TrueAsync(
            async () => (await Cluster.VolumeAsync(VolumeName))["metadata"]!["finalizers"]?.AsArray().Count == 3,
            "the operator and both nodes have one");
    }

    [Fact]
    public async Task A_foreign_finalizer_holds_the_object_and_neither_is_touched_nor_hinders_ours()
    {
        await ProtectedVolumeAsync();
        string[] volume = ["replicatedvolume", "-n", Cluster.Namespace, VolumeName];
        await Cluster.Admin.OutputAsync([
            "patch", .. volume, "--type=json", "-p", """[{"op":"add","path":"/metadata/finalizers/-","value":"example.com/mine"}]"""]);
        await Cluster.Admin.OutputAsync(["delete", .. volume, "--wait=false"]);
        await Eventually.TrueAsync(
            async () => (await Cluster.VolumeAsync(VolumeName))["metadata"]!["finalizers"]!.ToJsonString() == """["example.com/mine"]""",
            "ours are gone, the foreign one is there");
        await Cluster.Admin.OutputAsync(["patch", .. volume, "--type=json", "-p", """[{"op":"remove","path":"/metadata/finalizers"}]"""]);
        await Eventually.TrueAsync(async () => !await Cluster.ExistsAsync(VolumeName), "the object is gone");
    }
}
