using System.Globalization;
using System.Net;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Vms;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Vms;

public sealed class VmTests(VmCluster vms) : IClassFixture<VmCluster>, IDisposable
{
    [Fact]
    public async Task A_VM_gets_two_pods_fails_over_on_request_survives_an_upgrade_and_is_deleted_after_its_pods()
    {
        await vms.Cluster.CreateVolumeAsync("root");
        string uid = await vms.CreateAsync("erp", "root", ", 'protection': {'mode': 'Lockstep', 'heartbeatTimeout': '1m'}");
        VmInstance first = (await vms.StatusAsync("erp", s => s.Record.Primary is not null, "has a primary")).Record.Primary!;
        JsonNode firstPod = await vms.PodAsync(PodPath(uid, first), _ => true, "exists");
        ((string?)firstPod["spec"]!["nodeName"]).ShouldBe(await vms.Cluster.StatusAsync("root", "currentPrimary"));
        ((string?)firstPod["metadata"]!["ownerReferences"]![0]!["name"]).ShouldBe(first.Node);
        await using FakeKeeper primary = StartKeeper(uid, first);

        VmInstance second = (await vms.StatusAsync("erp", s => s.Record.Secondary is not null, "has a secondary")).Record.Secondary!;
        JsonNode secondPod = await vms.PodAsync(PodPath(uid, second), _ => true, "exists");
        (MemoryOf(secondPod) - MemoryOf(firstPod)).ShouldBeGreaterThanOrEqualTo(1L << 30);
        await using FakeKeeper secondary = StartKeeper(uid, second);
        await Eventually.TrueAsync(() => primary.SecondaryToken == second.Token, "the primary is ordered to protect");
        secondary.HasPrimary = true;
        await vms.StatusAsync("erp", s => s.Phase == VmPhase.Protected, "is protected");
        (await vms.Operator.GetAsync("/metrics")).ShouldContain($"colo_vm_protected{{namespace=\"{vms.Cluster.Namespace}\",vm=\"erp\"}} 1");

        await vms.CreateAsync("a-rival", "root");
        await vms.StatusAsync("a-rival", s => s.Reason == "VolumeInUse", "waits for the volume");
        await vms.SendAsync(HttpMethod.Delete, $"{vms.Vms}/a-rival");

        // The new leader keeps both instances, and upgrades the secondary's keeper first.
        await vms.Operator.DisposeAsync();
        vms.StartOperator("colo-vm:2");
        secondPod = await vms.PodAsync(PodPath(uid, second), pod => ImageOf(pod, "initContainers") == "colo-vm:2", "has the new keeper");
        ImageOf(secondPod, "containers").ShouldBe("colo-vm:1");
        ImageOf(await vms.SendAsync(HttpMethod.Get, PodPath(uid, first)), "initContainers").ShouldBe("colo-vm:1");
        await vms.SendAsync(
            HttpMethod.Patch, PodPath(uid, second) + "/status",
            "{'status': {'initContainerStatuses': [{'name': 'keeper', 'containerID': 'cri://new', 'state': {'running': {}}}]}}");
        await vms.PodAsync(PodPath(uid, first), pod => ImageOf(pod, "initContainers") == "colo-vm:2", "has the new keeper");

        await vms.SendAsync(
            HttpMethod.Patch, $"{vms.Vms}/erp",
            $"{{'metadata': {{'annotations': {{'{VmSession.RequestAnnotation}': 'failover {DateTimeOffset.UtcNow:O}'}}}}}}");
        VmRecord moved = (await vms.StatusAsync("erp", s => s.Record.LastFailover is not null, "has failed over")).Record;
        (moved.Primary!.Token, moved.LastFailover!.Reboots).ShouldBe((second.Token, false));
        (await vms.Cluster.StatusAsync("root", "currentPrimary")).ShouldBe(second.Node);
        await KilledAsync(PodPath(uid, first));
        await vms.Cluster.EventAsync("erp", "FailoverCompleted");

        await vms.SendAsync(HttpMethod.Delete, $"{vms.Vms}/erp");
        await KilledAsync(PodPath(uid, second));
        secondary.IsPoweredOff.ShouldBeTrue();
        await vms.StatusAsync("erp", s => s.Phase == VmPhase.Stopped, "waits for its pods");
        await vms.SendAsync(HttpMethod.Delete, $"{vms.Pods}?labelSelector={VmPods.UidLabel}%3D{uid}", "{'gracePeriodSeconds': 0}");
        await Eventually.TrueAsync(async () => !await vms.ExistsAsync($"{vms.Vms}/erp"), "the VM is gone");
        vms.Operator.Log.ShouldNotContain("orbidden");
    }

    [Fact]
    public async Task A_guest_whose_pod_says_that_it_has_powered_off_raises_no_alert_and_boots_on_request()
    {
        await vms.Cluster.CreateVolumeAsync("off");
        string uid = await vms.CreateAsync("off", "off");
        VmInstance first = (await vms.StatusAsync("off", s => s.Record.Primary is not null, "has a primary")).Record.Primary!;
        await vms.PodAsync(PodPath(uid, first), _ => true, "exists");

        string ended = $"{{'name': 'qemu', 'state': {{'terminated': {{'exitCode': {VmDirectory.PowerOffExitCode}}}}}}}";
        await vms.SendAsync(HttpMethod.Patch, PodPath(uid, first) + "/status", $"{{'status': {{'containerStatuses': [{ended}]}}}}");

        (await vms.StatusAsync("off", s => s.Reason == "PoweredOff", "is off")).Record.PrimaryFailure.ShouldBeNull();
        string ready = $"colo_vm_ready{{namespace=\"{vms.Cluster.Namespace}\",vm=\"off\"}}";
        await Eventually.TrueAsync(
            async () => !(await vms.Operator.GetAsync("/metrics")).Contains(ready, StringComparison.Ordinal), "the VM is not missed");
        await vms.SendAsync(
            HttpMethod.Patch, $"{vms.Vms}/off",
            $"{{'metadata': {{'annotations': {{'{VmSession.RequestAnnotation}': 'start 2020-01-01T00:00:00Z'}}}}}}");
        await vms.StatusAsync("off", s => s.Record.Primary?.Token > first.Token, "boots again");
        await vms.SendAsync(HttpMethod.Delete, $"{vms.Vms}/off");
    }

    [Fact]
    public async Task A_VM_in_lockstep_requests_whole_cores_unless_its_node_lacks_them()
    {
        await vms.Cluster.CreateVolumeAsync("busy");
        string uid = await vms.CreateAsync("busy", "busy", ", 'cpu': {'cores': 2}, 'protection': {'mode': 'Lockstep'}");
        VmInstance first = (await vms.StatusAsync("busy", s => s.Record.Primary is not null, "has a primary")).Record.Primary!;
        (await CpuOfAsync(first)).ShouldBe("2");

        await vms.SendAsync(HttpMethod.Patch, PodPath(uid, first) + "/status", "{'status': {'phase': 'Failed', 'reason': 'OutOfcpu'}}");

        VmRecord record = (await vms.StatusAsync("busy", s => s.Record.Primary?.Token > first.Token, "has a new primary")).Record;
        record.PrimaryFailure!.Message.ShouldContain("too little free CPU");
        (await CpuOfAsync(record.Primary!)).ShouldBe("200m");
        await vms.SendAsync(HttpMethod.Delete, $"{vms.Vms}/busy");

        async Task<string?> CpuOfAsync(VmInstance instance) => (string?)
            (await vms.PodAsync(PodPath(uid, instance), _ => true, "exists"))["spec"]!["containers"]![0]!["resources"]!["requests"]!["cpu"];
    }

    [Fact]
    public async Task A_pod_that_its_kubelet_rejects_is_explained_and_replaced()
    {
        await vms.Cluster.CreateVolumeAsync("large");
        string uid = await vms.CreateAsync("large", "large", ", 'networks': [{'name': 'lan', 'bridge': 'br0'}]");
        VmInstance first = (await vms.StatusAsync("large", s => s.Record.Primary is not null, "has a primary")).Record.Primary!;
        JsonNode pod = (await vms.PodAsync(PodPath(uid, first), _ => true, "exists"))["spec"]!;
        ((bool?)pod["hostNetwork"]).ShouldBe(true);
        pod["containers"]![0]!["securityContext"]!["privileged"].ShouldBeNull();

        await vms.SendAsync(
            HttpMethod.Patch, PodPath(uid, first) + "/status",
            "{'status': {'phase': 'Failed', 'reason': 'OutOfmemory', 'message': 'full'}}");
        VmStatus status = await vms.StatusAsync("large", s => s.Record.Primary?.Token > first.Token, "has a new primary");
        status.Record.PrimaryFailure!.Message.ShouldEndWith("the node has too little free memory (full)");
        await Eventually.TrueAsync(async () => !await vms.ExistsAsync(PodPath(uid, first)), "the rejected pod is gone");

        // A tenant can remove the finalizer, and so leave a pod without its VM.
        string orphan = PodPath(uid, status.Record.Primary!);
        await vms.PodAsync(orphan, _ => true, "exists");
        await vms.Operator.DisposeAsync();
        await vms.SendAsync(HttpMethod.Patch, $"{vms.Vms}/large", "{'metadata': {'finalizers': null}}");
        await vms.SendAsync(HttpMethod.Delete, $"{vms.Vms}/large");
        vms.StartOperator("colo-vm:1");
        await KilledAsync(orphan);
    }

    [Fact]
    public async Task A_VM_on_a_bridge_that_is_not_allowed_does_not_start()
    {
        await vms.Cluster.CreateVolumeAsync("spy");
        await vms.Cluster.PhaseAsync("spy", "Protected");
        await vms.CreateAsync("spy", "spy", ", 'networks': [{'name': 'lan', 'bridge': 'cni0'}]");
        VmStatus status = await vms.StatusAsync("spy", _ => true, "has a status");
        (status.Reason, status.Record.Primary).ShouldBe(("BridgeNotAllowed", null));
    }

    [Fact]
    public async Task A_tenant_with_all_rights_on_VMs_cannot_write_their_status()
    {
        string space = vms.Cluster.Namespace;
        await vms.CreateAsync("forged", "none");
        await vms.Cluster.Admin.ApplyAsync($$"""
            apiVersion: rbac.authorization.k8s.io/v1
            kind: Role
            metadata: {name: tenant, namespace: {{space}}}
            rules: [{apiGroups: [colo.dev], resources: ["*"], verbs: ["*"]}]
            ---
            apiVersion: rbac.authorization.k8s.io/v1
            kind: RoleBinding
            metadata: {name: tenant, namespace: {{space}}}
            roleRef: {apiGroup: rbac.authorization.k8s.io, kind: Role, name: tenant}
            subjects: [{kind: ServiceAccount, name: tenant, namespace: {{space}}}]
            """);
        await Eventually.TrueAsync(
            async () => await vms.Cluster.Server.SendAsync(
                    HttpMethod.Patch, $"{vms.Vms}/forged/status?dryRun=All", JsonNode.Parse("""{"status": {"record": {"term": 7}}}"""),
                    "application/merge-patch+json", KubeUser.ServiceAccount(space, "tenant", node: null))
                is { Code: HttpStatusCode.Forbidden } answer
                && $"{answer.Body}".Contains("only the operator writes the status", StringComparison.Ordinal),
            "the policy refuses the write");
    }

    public void Dispose() => TestContext.Current.TestOutputHelper?.WriteLine(vms.Operator?.Log ?? "");

    private FakeKeeper StartKeeper(string uid, VmInstance instance) =>
        new(new(vms.Cluster.Agents[instance.Node].SocketDirectory, uid, instance.Token));

    private string PodPath(string uid, VmInstance instance) => $"{vms.Pods}/{VmPods.NameOf(uid, instance.Token)}";

    private Task<JsonNode> KilledAsync(string path) =>
        vms.PodAsync(path, pod => (int?)pod["metadata"]!["deletionGracePeriodSeconds"] == 1, "is killed");

    private static string? ImageOf(JsonNode pod, string containers) => (string?)pod["spec"]![containers]![0]!["image"];

    private static long MemoryOf(JsonNode pod) =>
        long.Parse((string)pod["spec"]!["containers"]![0]!["resources"]!["requests"]!["memory"]!, CultureInfo.InvariantCulture);
}
