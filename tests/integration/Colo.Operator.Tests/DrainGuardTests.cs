using System.Net;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Drains;
using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Vms;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests;

/// <summary>The test takes the place of the kubelets. The cluster scenarios run kubectl drain.</summary>
public sealed class DrainGuardTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    protected override IReadOnlyList<string> Letters => [];

    [Fact, Trait("Run", "rare")]
    public async Task The_last_copy_stays_guarded_until_a_guarded_node_serves_the_volume_or_the_owner_allows_the_drain()
    {
        await Cluster.InstallAsync(["drain-guard.yaml", "drain-policy.yaml"]);
        await HostNodesAsync("a", "b");
        await HostOperatorAsync($"--drain-guard={Cluster.Namespace}-colo-operator-drain-guard");
        await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await using GuestWriter guest = StartGuest();
        await StartGuardAsync("a");
        await StartGuardAsync("b");

        await PatchNodeAsync("b", """{"spec": {"unschedulable": true}}""");
        await GuardIsGoneAsync("b");
        await PatchNodeAsync("a", """{"spec": {"taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]}}""");
        await Cluster.EventAsync($"colo-drain-guard-{Cluster.Node("a")}", "DrainWaits");

        await HostNodesAsync("c");
        await Cluster.StatusIsAsync("v", "currentPrimary", Cluster.Node("c"));
        await Cluster.PhaseAsync("v", "Protected");
        await guest.WaitForWritesAsync(100);
        (await Cluster.Server.SendAsync(HttpMethod.Get, GuardOn("a"))).IsSuccess.ShouldBeTrue("the new node's guard does not run yet");
        await StartGuardAsync("c");
        await GuardIsGoneAsync("a");

        await PatchNodeAsync("c", """{"metadata": {"annotations": {"colo.dev/allow-drain": "true"}}, "spec": {"unschedulable": true}}""");
        await GuardIsGoneAsync("c");
        await guest.VerifyAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_drain_of_a_secondary_waits_only_while_the_third_copy_is_away()
    {
        await Cluster.InstallAsync(["drain-guard.yaml", "drain-policy.yaml"]);
        await HostNodesAsync("a", "b");
        await AddKillableNodeAsync("c");
        await HostOperatorAsync($"--drain-guard={Cluster.Namespace}-colo-operator-drain-guard");
        await ProtectedVolumeAsync($"replicas: 3, {WithPrimaryOn("a")}");
        await Cluster.StatusIsAsync("v", "copiesInSync", "3");
        await Task.WhenAll(StartGuardAsync("a"), StartGuardAsync("b"), StartGuardAsync("c"));

        await PatchNodeAsync("c", """{"spec": {"unschedulable": true}}""");
        await GuardIsGoneAsync("c");
        await Cluster["c"].KillAsync();
        await Cluster.StatusIsAsync("v", "copiesInSync", "2");
        await PatchNodeAsync("b", """{"spec": {"unschedulable": true}}""");
        await Cluster.EventAsync($"colo-drain-guard-{Cluster.Node("b")}", "DrainWaits");

        await Cluster["c"].StartAsync();
        await GuardIsGoneAsync("b");
        await Cluster.StatusIsAsync("v", "copiesInSync", "3");
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_last_pod_of_the_operator_leaves_a_drained_node_only_after_the_last_guard()
    {
        await Cluster.InstallAsync(["drain-guard.yaml"]);
        await HostNodesAsync("a");
        await CreateOperatorPodAsync("last", Cluster.Namespace, Cluster.Node("a"));
        await CreateOperatorPodAsync("replacement", Cluster.Namespace, node: "");
        await CreateOperatorPodAsync("foreign", "other-release", Cluster.Node("a"));
        await HostOperatorAsync(
            services => services.AddSingleton(all => ActivatorUtilities.CreateInstance<OperatorPods>(all, new ClockAhead())),
            $"--drain-guard={Cluster.Namespace}-colo-operator-drain-guard");
        await Cluster.CreateVolumeAsync("v", "size: 16Mi, replicas: 1");
        await StartGuardAsync("a");
        await PatchNodeAsync("a", """{"spec": {"unschedulable": true}}""");
        await Cluster.EventAsync($"colo-drain-guard-{Cluster.Node("a")}", "DrainWaits");
        (await IsDeletedAsync("last")).ShouldBeFalse();

        await PatchNodeAsync("a", """{"metadata": {"annotations": {"colo.dev/allow-drain": "true"}}}""");

        await Eventually.TrueAsync(() => IsDeletedAsync("last"), "the operator's pod is deleted");
        (await Cluster.Server.SendAsync(HttpMethod.Get, GuardOn("a"))).Code.ShouldBe(HttpStatusCode.NotFound);
        (await IsDeletedAsync("foreign")).ShouldBeFalse();
    }

    [Fact]
    public async Task The_consent_to_a_drain_ends_with_that_drain_or_with_its_time()
    {
        const string Allow = """{"metadata": {"annotations": {"colo.dev/allow-drain": "true"}}}""";
        const string Cordon = """{"spec": {"unschedulable": true}}""";
        string guard = $"--drain-guard={Cluster.Namespace}-colo-operator-drain-guard";
        await Cluster.InstallAsync(["drain-guard.yaml"]);
        await HostNodesAsync("a");
        await using (await HostOperatorAsync(guard))
        {
            await Cluster.CreateVolumeAsync("v", "size: 16Mi, replicas: 1");
            await StartGuardAsync("a");
            await PatchNodeAsync("a", Allow);
            await Eventually.TrueAsync(async () => await ConsentAsync() is ["true", not null], "the consent waits for its drain");
            await PatchNodeAsync("a", Cordon);
            await GuardIsGoneAsync("a");
        }

        // After the shutdown of a cluster, the operator starts only when a node is schedulable.
        await PatchNodeAsync("a", """{"spec": {"unschedulable": null}}""");
        await HostOperatorAsync(guard);
        await Eventually.TrueAsync(async () => await ConsentAsync() is [null, null], "the consent has ended");
        await StartGuardAsync("a");

        await PatchNodeAsync(
            "a",
            """{"metadata": {"annotations": {"colo.dev/allow-drain": "true", "colo.dev/allow-drain-until": "2020-01-01T00:00:00Z"}}}""");
        await PatchNodeAsync("a", Cordon);
        await Cluster.EventAsync($"colo-drain-guard-{Cluster.Node("a")}", "DrainWaits");
        (await ConsentAsync()).ShouldBe([null, null]);
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_node_stays_guarded_while_its_VM_migrates_after_its_disks_have_switched()
    {
        string vms = $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/protectedvirtualmachines";
        await Cluster.Admin.OutputAsync(
            "apply", "--server-side", "--force-conflicts",
            "-f", Path.Combine(Built.Repository, "crds", "colo.dev_protectedvirtualmachines.yaml"));
        await Cluster.InstallAsync(["drain-guard.yaml", "rbac-operator.yaml", "rbac-vm.yaml"], "--set", "vm.enabled=true");
        await Eventually.TrueAsync(async () => (await Cluster.Server.SendAsync(HttpMethod.Get, vms)).IsSuccess, "the CRD is served");
        await HostNodesAsync("a", "b");
        await HostOperatorAsync($"--drain-guard={Cluster.Namespace}-colo-operator-drain-guard", "--vm-image=colo-vm:1");
        await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await StartGuardAsync("a");
        await StartGuardAsync("b");
        await Cluster.CreateAsync(
            vms,
            """
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ProtectedVirtualMachine", "metadata": {"name": "erp"},
             "spec": {"memory": "64Mi", "disks": [{"name": "root", "volume": "v"}]}}
            """);
        ProtectedVirtualMachine vm = await VmAsync(status => status.Record.Primary is not null);
        await using FakeKeeper keeper = new(
            new(Cluster["a"].SocketDirectory, vm.Metadata.Uid!, vm.Status!.Record.Primary!.Token), "pc-i440fx-11.0");
        await VmAsync(status => status.HoldsNode == true);

        await PatchNodeAsync("a", """{"spec": {"taints": [{"key": "karpenter.sh/disrupted", "effect": "NoSchedule"}]}}""");

        await Cluster.StatusIsAsync("v", "currentPrimary", Cluster.Node("b"));
        await Eventually.TrueAsync(
            async () => $"{(await Cluster.Server.SendAsync(HttpMethod.Get, $"/api/v1/namespaces/{Cluster.Namespace}/events")).Body}"
                .Contains($"until the VM {Cluster.Namespace}/erp has left", StringComparison.Ordinal),
            "the guard says that it waits for the VM");
        await Eventually.TrueAsync(() => keeper.LastOrder is { Goal: VmGoal.Migrate }, "the VM migrates");
        (await TryPatchAsync($"{vms}/erp", """{"spec": {"running": false}}""")).ShouldBeTrue();
        await GuardIsGoneAsync("a");
        keeper.IsPoweredOff.ShouldBeTrue();

        async Task<ProtectedVirtualMachine> VmAsync(Func<VmStatus, bool> holds)
        {
            ProtectedVirtualMachine? seen = null;
            await Eventually.TrueAsync(
                async () => (seen = VolumeDocument.FromJson<ProtectedVirtualMachine>(
                    $"{(await Cluster.Server.SendAsync(HttpMethod.Get, $"{vms}/erp")).Body}")).Status is { } status && holds(status),
                "the VM has its status");
            return seen!;
        }
    }

    private async Task<string?[]> ConsentAsync()
    {
        JsonNode? all =
            (await Cluster.Server.SendAsync(HttpMethod.Get, $"/api/v1/nodes/{Cluster.Node("a")}")).Body["metadata"]!["annotations"];
        return [(string?)all?["colo.dev/allow-drain"], (string?)all?["colo.dev/allow-drain-until"]];
    }

    private Task CreateOperatorPodAsync(string name, string release, string node) => Cluster.CreateAsync(
        $"/api/v1/namespaces/{Cluster.Namespace}/pods",
        $$"""
        {"metadata": {"name": "{{name}}", "labels": {"app.kubernetes.io/name": "colo-operator",
          "app.kubernetes.io/instance": "{{release}}", "app.kubernetes.io/component": "operator"} },
          "spec": {"nodeName": "{{node}}", "serviceAccountName": "colo-agent", "containers": [{"name": "c", "image": "none"}]} }
        """);

    private async Task<bool> IsDeletedAsync(string pod) =>
        (await Cluster.Server.SendAsync(HttpMethod.Get, Cluster.PodPath(pod))).Body["metadata"]!["deletionTimestamp"] is not null;

    private string GuardOn(string letter) => $"/api/v1/namespaces/{Cluster.Namespace}/pods/colo-drain-guard-{Cluster.Node(letter)}";

    private Task StartGuardAsync(string letter) =>
        Eventually.TrueAsync(() => TryPatchAsync(GuardOn(letter) + "/status", """{"status": {"phase": "Running"}}"""), "a guard exists");

    private Task GuardIsGoneAsync(string letter) => Eventually.TrueAsync(
        async () => (await Cluster.Server.SendAsync(HttpMethod.Get, GuardOn(letter))).Code == HttpStatusCode.NotFound,
        $"the guard of {letter} is gone");

    private async Task PatchNodeAsync(string letter, string json) =>
        (await TryPatchAsync($"/api/v1/nodes/{Cluster.Node(letter)}", json)).ShouldBeTrue();

    private async Task<bool> TryPatchAsync(string path, string json) =>
        (await Cluster.Server.SendAsync(HttpMethod.Patch, path, JsonNode.Parse(json), "application/merge-patch+json")).IsSuccess;

    /// <summary>Makes a new pod look as if it had waited long for a node.</summary>
    private sealed class ClockAhead : TimeProvider
    {
        public override DateTimeOffset GetUtcNow() => base.GetUtcNow().AddHours(1);
    }
}
