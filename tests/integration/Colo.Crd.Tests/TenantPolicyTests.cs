using System.Net;
using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Crd.Tests;

/// <summary>What a user with a Role in one namespace may do with our kinds.</summary>
[Collection<WithAdmissionPolicies>]
public sealed class TenantPolicyTests(AdmissionPolicies policies) : IAsyncLifetime
{
    private const string Volume = "ReplicatedVolume";
    private const string Snapshot = "ReplicatedVolumeSnapshot";
    private const string Schedule = "SnapshotSchedule";
    private const string Vm = "ProtectedVirtualMachine";
    private const string Roles = "/apis/rbac.authorization.k8s.io/v1";
    private const string Backup = "other/uid/0000000000000000000000000000000000000000000000000000000000000000";

    private static readonly KubeUser Tenant = new("tina", "people", new Dictionary<string, string>());

    /// <summary>A valid object of each kind, without its name.</summary>
    private static readonly Dictionary<string, string> Samples = new(StringComparer.Ordinal)
    {
        [Volume] = "'spec': {'size': '1Gi'}",
        [Snapshot] = "'spec': {'volume': 'v'}",
        [Schedule] = "'spec': {'cron': '@daily', 'keep': {'last': 3}}",
        [Vm] = "'spec': {'memory': '1Gi', 'disks': [{'name': 'root', 'size': '1Gi'}]}",
        ["ImageSource"] = "'spec': {'url': 'https://example.com/os.img'}",
        ["Standby"] = "'spec': {'target': 'offsite'}",
        ["ColoNode"] = "'status': {'online': true}",
    };

    private readonly List<string> granted = [];
    private string space = "";

    private KubeApiServer Server => policies.Crd.Server;

    public async ValueTask InitializeAsync() => space = await policies.Crd.NewNamespaceAsync();

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    [Fact]
    public async Task A_Role_with_wildcards_writes_no_status_of_any_kind()
    {
        await GrantAsync("* *.*");
        JsonNode crds = (await Server.SendAsync(HttpMethod.Get, "/apis/apiextensions.k8s.io/v1/customresourcedefinitions")).Body;
        JsonNode[] specs = [.. crds["items"]!.AsArray().Select(crd => crd!["spec"]!)];
        specs.Select(KindOf).ShouldBe(Samples.Keys, ignoreOrder: true, "each CRD has a sample");
        foreach (JsonNode spec in specs)
        {
            string kind = KindOf(spec);
            JsonNode version = spec["versions"]![0]!;
            await CreateAsync(kind);
            (await PatchAsync(kind, "{'metadata': {'labels': {'a': 'b'}}}")).IsSuccess.ShouldBeTrue(kind);
            if (version["schema"]!["openAPIV3Schema"]!["properties"]!["status"] is null)
            {
                continue;
            }

            bool isSubresource = version["subresources"]?["status"] is not null;
            string forged = isSubresource ? "{'status': {'observedGeneration': 7}}" : "{'status': {'online': false}}";
            string path = isSubresource ? "/status" : "";
            MessageOf(await PatchAsync(kind, forged, path)).ShouldContain("only the operator and its agents write a status");
            (await Server.SendAsync(HttpMethod.Patch, $"{PathOf(kind)}/it{path}", Json(forged), "application/merge-patch+json"))
                .IsSuccess.ShouldBeTrue($"an administrator writes the status of a {kind}");

            // A restore from YAML creates objects that have a status.
            JsonNode restored = (await Server.SendAsync(HttpMethod.Get, $"{PathOf(kind)}/it")).Body;
            restored["metadata"] = Json("{'name': 'restored'}");
            KubeAnswer created = await Server.SendAsync(HttpMethod.Post, PathOf(kind), restored, user: Tenant);
            created.IsSuccess.ShouldBe(isSubresource, $"{created.Body}");
            (created.Body["status"] as JsonObject)?["observedGeneration"].ShouldBeNull(kind);
        }

        static string KindOf(JsonNode spec) => $"{spec["names"]!["kind"]}";
    }

    [Fact]
    public async Task A_Role_with_wildcards_neither_creates_a_ColoNode_nor_changes_the_finalizers_of_a_volume()
    {
        await GrantAsync("* *.*");
        await CreateAsync(Volume);

        KubeAnswer node =
            await Server.SendAsync(HttpMethod.Post, PathOf("ColoNode"), Manifest("ColoNode", "'request': null"), user: Tenant);
        KubeAnswer held = await PatchAsync(Volume, "{'metadata': {'finalizers': ['colo.dev/node-other']}}");

        MessageOf(node).ShouldContain("only the operator creates a ColoNode");
        MessageOf(held).ShouldContain("only the operator changes the finalizers");
    }

    /// <param name="rights">In the order in which the policy asks for them.</param>
    [Theory]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/revert': 'now'}}}",
        "patch replicatedvolumes.colo.dev", "create replicatedvolumesnapshots.colo.dev")]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/snapshot-id': '1'}}}", "delete replicatedvolumesnapshots.colo.dev")]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/group-ids': 'a=1'}}}", "delete replicatedvolumesnapshots.colo.dev")]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/keep-backup': 'true', 'example.com/note': 'a'}}}")]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/check-backup': 'repair-1'}}}")]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/vm-definition': 'x'}}}",
        "delete replicatedvolumesnapshots.colo.dev", "patch protectedvirtualmachines.colo.dev", "get secrets",
        "create protectedvirtualmachines.colo.dev", "create replicatedvolumes.colo.dev", "patch replicatedvolumes.colo.dev",
        "create services")]
    [InlineData(Snapshot, "{'metadata': {'annotations': {'colo.dev/read-definition': 'x'}}}",
        "create replicatedvolumesnapshots.subresources.colo.dev/export")]
    [InlineData(Snapshot, "{'spec': {'freeze': 'Required'}}", "patch replicatedvolumes.colo.dev")]
    [InlineData(Schedule, "{'spec': {'keep': {'last': 1}}}",
        "create volumesnapshots.snapshot.storage.k8s.io", "delete volumesnapshots.snapshot.storage.k8s.io")]
    [InlineData(Schedule, "{'spec': {'group': true}}",
        "create volumegroupsnapshots.groupsnapshot.storage.k8s.io", "delete volumegroupsnapshots.groupsnapshot.storage.k8s.io")]
    [InlineData(Schedule, "{'spec': {'vms': {}}}", "get protectedvirtualmachines.colo.dev", "patch protectedvirtualmachines.colo.dev",
        "get replicatedvolumes.colo.dev", "create replicatedvolumesnapshots.colo.dev", "delete replicatedvolumesnapshots.colo.dev")]
    [InlineData(Schedule, "{'spec': {'backupTarget': 's3', 'freeze': 'Required'}}", "get persistentvolumeclaims",
        "create replicatedvolumesnapshots.colo.dev", "delete replicatedvolumesnapshots.colo.dev", "patch persistentvolumeclaims")]
    [InlineData(Schedule, "{'spec': {'suspend': true}}")]
    [InlineData(Vm, "{'spec': {'running': false}}")]
    [InlineData(Vm, "{'spec': {'cloudInit': {'secretName': 's'}}}", "get secrets")]
    [InlineData(Vm, "{'spec': {'disks': [{'name': 'root', 'size': '2Gi', 'source': {'pvc': 'p'}}]}}",
        "patch replicatedvolumes.colo.dev", "create replicatedvolumes.colo.dev", "get persistentvolumeclaims")]
    [InlineData(Vm, "{'spec': {'hardwareVersion': 3}}")]
    [InlineData(Vm, "{'spec': {'running': false, 'hardwareVersion': 3, 'firmware': 'Uefi', 'firmwareVolume': 'v'}}",
        "patch replicatedvolumes.colo.dev", "create replicatedvolumes.colo.dev")]
    [InlineData("ImageSource", "{'spec': {'secretName': 's'}}", "get secrets")]
    [InlineData(Volume, "{'spec': {'size': '2Gi'}}")]
    [InlineData(Volume, "{'spec': {'checkpoint': {'interval': '1m', 'quiesce': 'GuestAgent'}}}",
        "update virtualmachineinstances.subresources.kubevirt.io/freeze")]
    public async Task A_change_needs_the_rights_that_the_operator_uses_for_it(string kind, string patch, params string[] rights)
    {
        await CreateAsync(kind);
        await GrantAsync($"patch {PluralOf(kind)}.colo.dev");

        await NeedsAsync(() => PatchAsync(kind, patch), rights);
    }

    [Theory]
    [InlineData(Snapshot, "'spec': {'volume': 'v'}", "get replicatedvolumes.colo.dev")]
    [InlineData(Snapshot, $"'spec': {{'backupTarget': 't', 'backup': '{Backup}'}}", "delete replicatedvolumesnapshots.colo.dev")]
    [InlineData(Snapshot, "'spec': {'volume': 'v', 'vm': 'm'}",
        "get replicatedvolumes.colo.dev", "get protectedvirtualmachines.colo.dev", "patch protectedvirtualmachines.colo.dev")]
    [InlineData(Snapshot, "'spec': {'volume': 'v', 'vm': 'm', 'freeze': 'Never'}",
        "get replicatedvolumes.colo.dev", "get protectedvirtualmachines.colo.dev")]
    [InlineData(Volume, "'spec': {'size': '1Gi'}")]
    [InlineData(Volume, "'spec': {'size': '1Gi', 'source': {'volume': 'v'}}", "get replicatedvolumes.colo.dev")]
    [InlineData(Volume, "'spec': {'size': '1Gi', 'source': {'snapshot': 's'}}", "get replicatedvolumesnapshots.colo.dev")]
    [InlineData(Volume, "'spec': {'size': '1Gi', 'source': {'url': 'https://example.com/os.img', 'secretName': 's'}}", "get secrets")]
    [InlineData(
        Vm, "'spec': {'memory': '1Gi', 'disks': [{'name': 'root', 'volume': 'v'}], 'networks': [{'name': 'n', 'ports': [{'port': 22}]}]}",
        "patch replicatedvolumes.colo.dev", "create services")]
    public async Task A_new_object_needs_the_rights_that_the_operator_uses_for_it(string kind, string fields, params string[] rights)
    {
        await GrantAsync($"create {PluralOf(kind)}.colo.dev");

        await NeedsAsync(
            () => Server.SendAsync(HttpMethod.Post, $"{PathOf(kind)}?dryRun=All", Manifest(kind, fields), user: Tenant), rights);
    }

    [Fact]
    public async Task The_revert_of_a_group_needs_the_right_to_patch_more_than_the_volume_of_one_member()
    {
        await CreateAsync(Snapshot);
        await GrantAsync("patch replicatedvolumesnapshots.colo.dev");
        await GrantAsync("create replicatedvolumesnapshots.colo.dev");
        await Server.Admin.OutputAsync(
            "create", "role", "one", "-n", space, "--verb=patch", "--resource=replicatedvolumes.colo.dev", "--resource-name=v");
        await Server.Admin.OutputAsync("create", "rolebinding", "one", "-n", space, "--role=one", $"--user={Tenant.Name}");
        await Eventually.TrueAsync(async () => (await RevertAsync("now")).IsSuccess, "the tenant may revert that volume");

        await NeedsAsync(() => RevertAsync("now group"), ["patch replicatedvolumes.colo.dev"]);

        Task<KubeAnswer> RevertAsync(string request) =>
            PatchAsync(Snapshot, $"{{'metadata': {{'annotations': {{'colo.dev/revert': '{request}'}}}}}}");
    }

    [Fact]
    public async Task The_role_of_the_manual_lets_a_tenant_create_both_kinds_of_schedule()
    {
        string page = await File.ReadAllTextAsync(
            Path.Combine(Built.Repository, "docs", "tasks", "schedule-snapshots.md"), TestContext.Current.CancellationToken);
        await Server.Admin.ApplyAsync(page.Split("EOF\n")[1]);
        await Server.Admin.OutputAsync(
            "create", "rolebinding", "manual", "-n", space, "--clusterrole=edit-volume-snapshots", $"--user={Tenant.Name}");
        await GrantAsync("create snapshotschedules.colo.dev");

        foreach (string group in (string[])["true", "false"])
        {
            JsonNode schedule = Manifest(Schedule, $"'spec': {{'cron': '@daily', 'keep': {{'last': 3}}, 'group': {group}}}");
            await NeedsAsync(() => Server.SendAsync(HttpMethod.Post, $"{PathOf(Schedule)}?dryRun=All", schedule, user: Tenant), []);
        }
    }

    /// <summary>Follows the advice of each refusal.</summary>
    private async Task NeedsAsync(Func<Task<KubeAnswer>> request, string[] rights)
    {
        foreach (string right in rights)
        {
            MessageOf(await request()).ShouldContain($"you need the right to {right} in this namespace");
            await GrantAsync(right);
        }

        KubeAnswer answer = await request();
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
    }

    /// <param name="right">VERB RESOURCE[.GROUP][/SUBRESOURCE].</param>
    private async Task GrantAsync(string right)
    {
        string[] parts = right.Split(' ', '/');
        string[] type = parts[1].Split('.', 2);
        (string verb, string group, string subresource) = (parts[0], type.ElementAtOrDefault(1) ?? "", parts.ElementAtOrDefault(2) ?? "");
        string resource = $"{type[0]}/{subresource}".TrimEnd('/');
        granted.Add(right);
        string metadata = $"'metadata': {{'name': 'right-{granted.Count}'}}";
        await PostAsync(
            $"{Roles}/namespaces/{space}/roles",
            Json($"{{{metadata}, 'rules': [{{'apiGroups': ['{group}'], 'resources': ['{resource}'], 'verbs': ['{verb}']}}]}}"));
        await PostAsync(
            $"{Roles}/namespaces/{space}/rolebindings",
            Json($$"""
                { {{metadata}}, 'roleRef': {'kind': 'Role', 'name': 'right-{{granted.Count}}'},
                  'subjects': [{'kind': 'User', 'name': '{{Tenant.Name}}'}] }
                """));
        JsonNode review = Json($$"""
            {'spec': {'user': '{{Tenant.Name}}', 'resourceAttributes': {'namespace': '{{space}}', 'verb': '{{verb}}', 'group': '{{group}}',
              'resource': '{{type[0]}}', 'subresource': '{{subresource}}'} } }
            """);
        await Eventually.TrueAsync(
            async () => (bool)(await PostAsync("/apis/authorization.k8s.io/v1/subjectaccessreviews", review))["status"]!["allowed"]!,
            $"the tenant may {right}");
    }

    private Task<JsonNode> CreateAsync(string kind) => PostAsync(PathOf(kind), Manifest(kind, Samples[kind]));

    private async Task<JsonNode> PostAsync(string path, JsonNode body)
    {
        KubeAnswer answer = await Server.SendAsync(HttpMethod.Post, path, body);
        answer.IsSuccess.ShouldBeTrue($"{answer.Body}");
        return answer.Body;
    }

    private Task<KubeAnswer> PatchAsync(string kind, string patch, string subresource = "") => Server.SendAsync(
        HttpMethod.Patch, $"{PathOf(kind)}/it{subresource}?dryRun=All", Json(patch), "application/merge-patch+json", Tenant);

    private string PathOf(string kind) => $"/apis/colo.dev/v1alpha1/namespaces/{space}/{PluralOf(kind)}";

    private static string PluralOf(string kind) => $"{kind.ToLowerInvariant()}s";

    private static string MessageOf(KubeAnswer refusal)
    {
        refusal.Code.ShouldBe(HttpStatusCode.Forbidden, $"{refusal.Body}");
        return $"{refusal.Body["message"]}";
    }

    private static JsonNode Manifest(string kind, string fields) =>
        Json($"{{'apiVersion': 'colo.dev/v1alpha1', 'kind': '{kind}', 'metadata': {{'name': 'it'}}, {fields}}}");

    private static JsonNode Json(string text) => JsonNode.Parse(text.Replace('\'', '"'))!;
}
