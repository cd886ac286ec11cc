using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Operator.Schedules;
using Colo.Operator.Tests.Kit;
using Colo.Operator.Tests.Provisioning;
using Colo.Operator.Tests.Snapshots;
using Colo.Operator.Vms.Services;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;
using static Colo.Operator.Tests.Kit.LargeObjects;

namespace Colo.Operator.Tests;

/// <summary>Other operators would list these objects too, so the tests have an API server to themselves.</summary>
[Collection(typeof(SpareApiServer))]
public sealed class LargeObjectTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    /// <summary>They come first in <see cref="KindsOfTenants"/>.</summary>
    private const int WatchedKinds = 7;

    private const string OwnApi = "colo.dev/v1alpha1";
    private const string MergePatch = "application/merge-patch+json";
    private const string Unplaced = "'spec': {'size': '16Mi', 'placement': {'nodeSelector': {'no': 'node'}}}";
    private const string Claim = "'accessModes': ['ReadWriteOnce'], 'resources': {'requests': {'storage': '1Gi'}}";
    private const string Schedule = "'cron': '@yearly', 'selector': {'matchLabels': {'a': 'b'}}, 'keep': {'last': 1}";

    private static readonly Kind Volumes = new(OwnApi, "ReplicatedVolume");
    private static readonly Kind Snapshots = new(OwnApi, "ReplicatedVolumeSnapshot");
    private static readonly Kind Claims = new("v1", "PersistentVolumeClaim");
    private static readonly Kind Pods = new("v1", "Pod");
    private static readonly Kind Schedules = new(OwnApi, "SnapshotSchedule");

    private readonly KubeApiServerFixture kube = kube;
    private KubeApiServer? ownServer;

    protected override IReadOnlyList<string> Letters => [];

    private string PodOnPrimary => $"'nodeName': '{Cluster.Node("a")}', 'containers': [{{'name': 'c', 'image': 'i'}}]";

    private LargeObjects Neighbours => new(Cluster.Server, Cluster.Namespace);

    [Fact, Trait("Run", "rare")]
    public async Task An_operator_with_a_small_heap_reports_orphans_and_fails_over_beside_volumes_that_would_fill_it()
    {
        const int Count = 40;
        string tenant = await kube.NewNamespaceAsync();
        LargeObjects objects = new(Cluster.Server, tenant);
        await PrepareVolumesAsync();
        await objects.CreateAsync(Volumes, Unplaced, "large", Count, Large());

        OperatorProcess limited = StartOperatorWithHeap(96 << 20, tenant);

        await OnlyTheDeletedVolumeIsAnOrphanAsync(limited);
        await FailOverAsync(limited);

        // On a busy machine, one request for all of them exceeds the client's timeout.
        for (int i = 0; i < Count; i++)
        {
            await Cluster.Server.SendAsync(HttpMethod.Delete, $"{objects.PathOf(Volumes)}/large-{i:000}");
        }
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_deleted_volume_waits_for_a_snapshot_that_the_operator_cannot_read()
    {
        await HostNodesAsync("a", "b");
        ClusterSnapshots snapshots = new(Cluster);
        MortalOperator first = await HostOperatorAsync();
        await ProtectedVolumeAsync();
        await snapshots.TakeAsync("large", VolumeName);
        await first.DisposeAsync();
        await PatchAsync($"{Neighbours.PathOf(Snapshots)}/large", Large());
        await HostOperatorAsync();
        await snapshots.CreateAsync("probe", new() { Volume = "none" });
        await snapshots.UntilAsync("probe", _ => true);

        await snapshots.DeleteVolumeAsync(VolumeName);

        await snapshots.VolumeSaysAsync(VolumeName, "until the operator can read all snapshots");
        await snapshots.PatchAsync("large", "{'metadata': {'ownerReferences': null}}");
        await snapshots.DeleteAsync("large");
        await Eventually.TrueAsync(async () => !await Cluster.ExistsAsync(VolumeName), "the volume is deleted");
    }

    /// <summary>etcd stores 5 GB, so `make large` runs it alone.</summary>
    [Fact(Explicit = true), Trait("Run", "large")]
    public async Task An_operator_with_512Mi_fails_over_while_a_tenant_holds_300_objects_of_1400_KB_of_each_kind()
    {
        const string tenant = "a-tenant";
        const long heapBytes = 512L * 3 / 4 << 20;
        Eventually.Bound = TimeSpan.FromMinutes(10);
        await UseOwnServerWithAllKindsAsync(tenant);
        await PrepareVolumesAsync();
        string[] features = ["--csi=true", "--free-pods-of-lost-nodes=true", "--vm-image=colo-vm:1"];
        LargeObjects objects = new(Cluster.Server, tenant);
        foreach ((Kind kind, string fields, bool isKept) in KindsOfTenants())
        {
            await objects.CreateAsync(kind, fields, "large", 300, Large());
            await (isKept ? objects.CreateAsync(kind, fields, "dense", 20, Dense()) : Task.CompletedTask);
            Say($"{DateTime.UtcNow:T} created {kind.Name}");
        }

        // The dense schedules fill the tenant's share, so these have names that are listed before them.
        await objects.CreateAsync(Schedules, $"'spec': {{{Schedule}, 'suspend': true}}", "a-single");
        await objects.CreateAsync(Schedules, $"'spec': {{{Schedule}, 'suspend': true, 'group': true}}", "a-group");

        OperatorProcess limited = StartOperatorWithHeap(heapBytes, tenant, features);
        await OnlyTheDeletedVolumeIsAnOrphanAsync(limited);
        Say($"{DateTime.UtcNow:T} the operator reports the orphan");
        await FailOverAsync(limited);
        Say($"{DateTime.UtcNow:T} failed over");
        ShouldBeWithinItsLimit(limited);

        await APodOfTheLostNodeIsFoundAsync();
        foreach (string schedule in new[] { "a-single-000", "a-group-000" })
        {
            string path = $"{objects.PathOf(Schedules)}/{schedule}";
            JsonObject resumed = new() { ["spec"] = new JsonObject { ["suspend"] = false } };
            (await Cluster.Server.SendAsync(HttpMethod.Patch, path, resumed, MergePatch)).IsSuccess.ShouldBeTrue();
            await Eventually.TrueAsync(
                async () => $"{(await Cluster.Server.SendAsync(HttpMethod.Get, path)).Body["status"]}"
                    .Contains(ScheduleReason.NoClaims, StringComparison.Ordinal),
                $"{schedule} has listed its snapshots");
        }

        foreach (Kind kind in KindsOfTenants().Take(WatchedKinds).Select(watched => watched.Kind))
        {
            string line = $"{kind.Plural} {tenant}/large-299: ignoring";
            await Eventually.TrueAsync(() => limited.Log.Contains(line, StringComparison.Ordinal), $"the last {kind.Name} is listed");
        }

        ShouldBeWithinItsLimit(limited);
    }

    public override async ValueTask DisposeAsync()
    {
        await base.DisposeAsync();
        await (ownServer?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    /// <returns>IsKept: the operator caches or lists the kind. It reads the others by name.</returns>
    private (Kind Kind, string Fields, bool IsKept)[] KindsOfTenants() =>
    [
        (Volumes, Unplaced, true),
        (Snapshots, "'spec': {'volume': 'none'}", true),
        (new(OwnApi, "ProtectedVirtualMachine"), "'spec': {'memory': '1Gi', 'disks': [{'name': 'root', 'volume': 'none'}]}", true),
        (Schedules, $"'spec': {{{Schedule}, 'suspend': true}}", true),
        (Claims, $"'spec': {{{Claim}}}", true),
        (new("v1", "Service", (ServiceManifests.Label, "none")), "'spec': {'clusterIP': 'None'}", true),
        (new("discovery.k8s.io/v1", "EndpointSlice", (ServiceManifests.Label, "none")), "'addressType': 'IPv4'", true),
        (Pods, $"'spec': {{{PodOnPrimary}}}", true),
        (new(OwnApi, "ImageSource"), "'spec': {'url': 'https://example.com/disk'}", false),
        (new("v1", "Secret"), "'type': 'Opaque'", false),
        (new("snapshot.storage.k8s.io/v1", "VolumeSnapshot", (ScheduledSnapshots.ScheduleLabel, "a-single-000")), "'spec': {}", true),
        (new("groupsnapshot.storage.k8s.io/v1", "VolumeGroupSnapshot", (ScheduledSnapshots.ScheduleLabel, "a-group-000")),
            "'spec': {}", true),
    ];

    private async Task UseOwnServerWithAllKindsAsync(string tenant)
    {
        await Cluster.DisposeAsync();
        ownServer = await KubeApiServer.StartLargeAsync();
        await ownServer.CreateAsync("/api/v1/namespaces", tenant);
        await ownServer.CreateAsync("/api/v1/namespaces", "colo");
        Cluster = await ColoCluster.StartAsync(ownServer, "colo");
        await Cluster.Admin.OutputAsync("apply", "--server-side", "--force-conflicts", "-k", Path.Combine(Built.Repository, "crds"));
        IEnumerable<string> standard = SnapshotController.Definitions("snapshot", "VolumeSnapshot")
            .Concat(SnapshotController.Definitions("groupsnapshot", "VolumeGroupSnapshot"));
        await Cluster.Admin.ApplyAsync(string.Join("\n---\n", standard), "--server-side", "--validate=false");
        await Cluster.Admin.OutputAsync("wait", "--for=condition=Established", "crd", "--all", "--timeout=60s");
        await Cluster.InstallAsync(
            ["rbac-vm.yaml", "vm-services.yaml", "lost-nodes.yaml"], "--set", "vm.enabled=true");
    }

    /// <summary>Leaves a sound volume, one with deep managedFields, one that not even a reduced list can read, and orphans.</summary>
    private async Task PrepareVolumesAsync()
    {
        await Cluster.AddNodeAsync("a");
        await HostNodesAsync("b");
        await using (await HostOperatorAsync())
        {
            string[] names = [VolumeName, "deep", "unreadable", "deleted"];
            await Task.WhenAll(names.Select(name => Cluster.CreateVolumeAsync(name, WithPrimaryOn("a"))));
            await Task.WhenAll(names.Select(name => Cluster.PhaseAsync(name, "Protected")));
        }

        string volumes = Neighbours.PathOf(Volumes);
        await PatchAsync($"{volumes}/deleted", new() { ["finalizers"] = null });
        await Cluster.Server.SendAsync(HttpMethod.Delete, $"{volumes}/deleted");
        JsonArray finalizers = [.. Enumerable.Range(0, 300).Select(i => (JsonNode?)$"{new string('x', 240)}.com/{i}")];
        await PatchAsync($"{volumes}/unreadable", new() { ["finalizers"] = finalizers });
        string deep = string.Concat(Enumerable.Repeat("{\"f:a\":", 80)) + "{}" + new string('}', 80);
        await Cluster.Admin.OutputAsync("patch", "replicatedvolume", "deep", "-n", Cluster.Namespace, "--type=merge", "-p", $$"""
            {"metadata": {"managedFields": [
              {"manager": "m", "operation": "Update", "apiVersion": "{{OwnApi}}", "fieldsType": "FieldsV1", "fieldsV1": {{deep}} }]} }
            """);
    }

    private OperatorProcess StartOperatorWithHeap(long bytes, string tenant, params string[] more) =>
        Own(OperatorProcess.StartWithHeap(bytes, Cluster.OperatorArguments([$"--watch-namespaces={Cluster.Namespace},{tenant}", .. more])));

    private async Task OnlyTheDeletedVolumeIsAnOrphanAsync(OperatorProcess limited)
    {
        ColoNode? node = null;
        await Eventually.TrueAsync(
            async () =>
            {
                ShouldHaveMemory(limited);
                string path = $"{Neighbours.PathOf(new(OwnApi, "ColoNode"))}/{Cluster.Node("b")}";
                KubeAnswer answer = await Cluster.Server.SendAsync(HttpMethod.Get, path);
                node = answer.IsSuccess ? VolumeDocument.FromJson<ColoNode>($"{answer.Body}") : null;
                return node?.Status.Orphans.Count > 0;
            },
            "the orphan is reported");
        node!.Status.Orphans.Select(orphan => orphan.Name).ShouldBe(["deleted"]);
    }

    private async Task FailOverAsync(OperatorProcess limited)
    {
        await Cluster.PhaseAsync(VolumeName, "Protected");
        await Cluster["a"].KillAsync();
        await Cluster.StatusIsAsync(VolumeName, "currentPrimary", Cluster.Node("b"));
        await Cluster.PhaseAsync(VolumeName, "Degraded");
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(1, "b serves the volume");
        ShouldHaveMemory(limited);
    }

    /// <summary>The operator lists all pods of the node, and those of the tenant come first.</summary>
    private async Task APodOfTheLostNodeIsFoundAsync()
    {
        await Cluster.CreateAsync("/api/v1/persistentvolumes", $$"""
            {"metadata": {"name": "v"},
             "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"},
                      "csi": {"driver": "csi.colo.dev", "volumeHandle": "{{VolumeName}}"} } }
            """);
        await Neighbours.CreateAsync(Claims, $"'spec': {{{Claim}, 'volumeName': 'v'}}", "data");
        const string volume = "{'name': 'data', 'persistentVolumeClaim': {'claimName': 'data-000'}}";
        await Neighbours.CreateAsync(Pods, $"'spec': {{{PodOnPrimary}, 'volumes': [{volume}]}}", "user");
        await Cluster.CreateAsync(
            "/apis/coordination.k8s.io/v1/namespaces/kube-node-lease/leases",
            $$"""{"metadata": {"name": "{{Cluster.Node("a")}}"}, "spec": {"leaseDurationSeconds": 4} }""");
        await Cluster.EventAsync("user-000", "KeptOnLostNode");
    }

    private async Task PatchAsync(string path, JsonObject metadata) =>
        (await Cluster.Server.SendAsync(HttpMethod.Patch, path, new JsonObject { ["metadata"] = metadata }, MergePatch))
            .IsSuccess.ShouldBeTrue();

    private static void ShouldHaveMemory(OperatorProcess limited)
    {
        limited.HasExited.ShouldBeFalse(limited.LogTail);
        limited.Log.Contains(nameof(OutOfMemoryException), StringComparison.Ordinal).ShouldBeFalse("the heap is exhausted");
    }

    private static void ShouldBeWithinItsLimit(OperatorProcess limited)
    {
        ShouldHaveMemory(limited);
        using Process process = Process.GetProcessById(limited.Pid);
        Say($"peak resident memory: {process.PeakWorkingSet64 >> 20} MiB");
        process.PeakWorkingSet64.ShouldBeLessThan(512 << 20);
    }
}
