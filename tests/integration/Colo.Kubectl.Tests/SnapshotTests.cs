using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.KubectlTests;

/// <summary>`kubectl colo snapshot` with a real operator and real agents. qemu-io is the guest.</summary>
[Collection(nameof(PersistentVolume)), Trait("Run", "rare")]
public sealed class SnapshotTests(ColoCluster kube)
{
    [Fact]
    public async Task A_group_of_volumes_is_taken_restored_reverted_to_and_deleted()
    {
        await using Testing.Kube.ColoCluster cluster = await StartAsync();
        await using OperatorProcess running = cluster.StartOperator();
        Coloctl coloctl = new(kube.Server.AdminKubeconfig, cluster.Namespace);
        await CreateVolumesAsync(cluster, "data", "log");
        await Task.WhenAll(GuestAsync(cluster, "data", "write -P 1"), GuestAsync(cluster, "log", "write -P 2"));

        (await coloctl.RunAsync("snapshot", "create", "data", "log", "--name", "good")).EnsureSuccess().ShouldContain("good-log is taken");
        await Task.WhenAll(GuestAsync(cluster, "data", "write -P 3"), GuestAsync(cluster, "log", "write -P 4"));
        (await coloctl.RunAsync("snapshot", "list", "log")).EnsureSuccess().ShouldMatch(@"^NAME .*\ngood-log +log +Ready +2 +16Mi .*\n$");

        (await coloctl.RunAsync("snapshot", "restore", "good-log", "copy")).EnsureSuccess().ShouldBe("copy is restored\n");
        await GuestAsync(cluster, "copy", "read -P 2");
        (await coloctl.RunAsync("snapshot", "revert", "good")).EnsureSuccess().ShouldContain("log is reverted to good-log");
        await Task.WhenAll(GuestAsync(cluster, "data", "read -P 1"), GuestAsync(cluster, "log", "read -P 2"));

        await ShouldRefuseAsync(coloctl, "name either volumes", "create");
        await ShouldRefuseAsync(coloctl, "named twice", "create", "data", "data");
        await ShouldRefuseAsync(coloctl, "lower-case letters", "create", "data", "--name", "other.good");
        await ShouldRefuseAsync(coloctl, "no volume 'wal'", "create", "data", "wal");
        await ShouldRefuseAsync(coloctl, "already exists", "create", "copy", "log", "--name", "good");
        await ShouldRefuseAsync(coloctl, "a volume 'data' exists already", "restore", "good-log", "data");
        await ShouldRefuseAsync(coloctl, "no snapshot 'bad'", "delete", "bad");
        await Eventually.TrueAsync(
            async () => (await coloctl.RunAsync("snapshot", "list", "copy")).Output.Length == 0, "the incomplete group is withdrawn");

        (await coloctl.RunAsync("snapshot", "delete", "good")).EnsureSuccess();
        JsonArray left = JsonNode.Parse((await coloctl.RunAsync("snapshot", "list", "-o", "json")).EnsureSuccess())!.AsArray();
        left.Select(snapshot => (string)snapshot!["spec"]!["volume"]!).ShouldBe(["data", "log"], ignoreOrder: true);
    }

    [Fact]
    public async Task The_snapshot_of_a_claim_is_restored_as_a_claim_and_only_in_its_namespace()
    {
        await using Testing.Kube.ColoCluster cluster = await StartAsync();
        await using OperatorProcess running = cluster.StartOperator();
        Coloctl app = await kube.AsAdminAsync(), other = await kube.AsAdminAsync();
        string volume = $"pvc-{Guid.NewGuid()}";
        await CreateVolumesAsync(cluster, volume);
        await using PersistentVolume bound = await PersistentVolume.CreateAsync(kube.Server, volume, app.Namespace, "data-postgres-0");
        await kube.Admin.ApplyAsync(
            $$"""
            {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: {{app.Namespace}} }, provisioner: csi.colo.dev,
             volumeBindingMode: WaitForFirstConsumer, reclaimPolicy: Retain, parameters: {resync.maxBytesPerSecond: "77000000"} }
            ---
            {apiVersion: storage.k8s.io/v1, kind: StorageClass, metadata: {name: {{other.Namespace}} }, provisioner: csi.colo.dev,
             parameters: {colour: red} }
            """);
        await Eventually.TrueAsync(
            async () => (await kube.Admin.OutputAsync("get", "colonodes", "-n", cluster.Namespace)).Length > 0, "the nodes are published");
        await GuestAsync(cluster, volume, "write -P 1");
        string[] inClass = ["--storage-class", app.Namespace];

        (await app.RunAsync("snapshot", "create", "data-postgres-0", "--name", "good")).EnsureSuccess();
        await GuestAsync(cluster, volume, "write -P 2");
        (await app.RunAsync("snapshot", "revert", "good")).EnsureSuccess();
        await GuestAsync(cluster, volume, "read -P 1");
        string table = (await app.RunAsync("snapshot", "list")).EnsureSuccess();
        table.ShouldMatch(@"\ngood +pvc/data-postgres-0 +Ready.*\nbefore-revert-");
        table.Split('\n').ShouldAllBe(line => line.TrimEnd().Length <= 80);
        await ShouldRefuseAsync(other, "no snapshot", "restore", $"{app.Namespace}.good", "stolen");
        await ShouldRefuseAsync(app, "'colour' of the StorageClass", "restore", "good", "copy", "--storage-class", other.Namespace);

        (await app.RunAsync(["snapshot", "restore", "good", "copy", .. inClass])).EnsureSuccess().ShouldBe("pvc/copy is restored\n");
        JsonNode claim = await kube.Admin.JsonAsync("get", "pvc", "-n", app.Namespace, "copy");
        string restored = (string)claim["spec"]!["volumeName"]!;
        await using PersistentVolume created = new(kube.Server, restored);
        JsonNode persistent = (await kube.Admin.JsonAsync("get", "pv", restored))["spec"]!;
        ((string?)persistent["claimRef"]!["uid"]).ShouldBe((string?)claim["metadata"]!["uid"]);
        ((string?)persistent["persistentVolumeReclaimPolicy"], (string?)persistent["csi"]!["fsType"]).ShouldBe(("Retain", "ext4"));
        ((long?)(await cluster.VolumeAsync(restored))["spec"]!["resync"]!["maxBytesPerSecond"]).ShouldBe(77_000_000);
        await GuestAsync(cluster, (string)persistent["csi"]!["volumeHandle"]!, "read -P 1");

        await using IAsyncDisposable api = await StandardApi.InstallAsync(kube.Admin);
        (await app.RunAsync(["snapshot", "restore", "good", "later", .. inClass])).EnsureSuccess().ShouldContain("for its first pod");
        (await kube.Admin.JsonAsync("get", "pvc", "-n", app.Namespace, "later"))["spec"]!["dataSource"]!["name"]!.ToString()
            .ShouldBe("good");
        (await StandardApi.HandleOfAsync(kube.Admin, app.Namespace, "good")).ShouldBe($"{app.Namespace}.good");
        (await app.RunAsync("snapshot", "delete", "good")).Error.ShouldContain($"run: kubectl delete pvc -n {app.Namespace} later");
        await kube.Admin.OutputAsync("delete", "pvc", "-n", app.Namespace, "later", "--wait=false");
        (await app.RunAsync("snapshot", "delete", "good")).EnsureSuccess();
        (await kube.Admin.OutputAsync("get", "volumesnapshots,volumesnapshotcontents", "-n", app.Namespace)).ShouldBeEmpty();
    }

    /// <summary>The test answers in place of the operator.</summary>
    [Fact]
    public async Task An_import_creates_the_objects_of_the_newest_backups_and_can_be_repeated()
    {
        Coloctl system = await kube.AsAdminAsync(), app = await kube.AsAdminAsync();
        await using IAsyncDisposable api = await StandardApi.InstallAsync(kube.Admin);
        CatalogEntry Backup(char id, int day, string? claim) =>
            new($"{system.Namespace}/uid{claim?.Split('/')[0]}/{new string(id, 64)}",
                new(2027, 1, day, 2, 0, 0, TimeSpan.Zero), 16 << 20)
            {
                Volume = "disk",
                Claim = claim,
                VolumeMode = claim is null ? null : "Block",
                StorageClass = "fast",
                AccessModes = "ReadWriteMany",
                ClaimLabels = "app=db",
                GivenName = $"day-{day}",
            };
        CatalogPage[] pages =
        [
            new([Backup('a', 2, $"{app.Namespace}/data"), Backup('b', 1, $"{app.Namespace}/data")]) { Next = "more" },
            new([Backup('c', 3, null), Backup('d', 3, "missing/data")]),
        ];
        string[] home = ["--operator-namespace", system.Namespace];
        async Task<ToolResult> RunAsync(CatalogPage[] answers, params string[] arguments)
        {
            Task<ToolResult> command = InProcess.RunAsync(
                Coloctl.Program,
                Cli.ColoctlCommand.RunAsync,
                ["backup", .. arguments, "--target", "s3", "--kubeconfig", kube.Server.AdminKubeconfig, .. home]);
            foreach (CatalogPage page in answers)
            {
                await AnswerAsync(system.Namespace, page);
            }

            return await command;
        }

        (await RunAsync([new([]) { Error = "WrongPassword" }], "list")).Error.ShouldContain("WrongPassword");
        (await RunAsync(pages, "list", "-n", app.Namespace)).EnsureSuccess().ShouldMatch(@"^ID .*\nbbbbbbbb .*\naaaaaaaa .*\n$");
        ToolResult first = await RunAsync(pages, "import", "--wait=false");
        first.Error.ShouldContain("1 of 3 backups are not imported");
        first.Output.ShouldBe(
            $"backup aaaaaaaa is the snapshot {app.Namespace}/data-20270102-020000\n"
            + $"backup cccccccc is the snapshot {system.Namespace}/disk-20270103-020000\n");
        (await RunAsync(pages, "import", "day-2", "cccccccc", "--wait=false")).EnsureSuccess().ShouldBe(first.Output);
        (await RunAsync(pages, "import", "day-3")).Error.ShouldContain("can mean the backups cccccccc, dddddddd");

        string handle = await StandardApi.HandleOfAsync(kube.Admin, app.Namespace, "data-20270102-020000");
        JsonNode imported = await kube.Admin.JsonAsync("get", ReplicatedVolumeSnapshot.Plural, "-n", system.Namespace, handle);
        ((string?)imported["spec"]!["backup"]).ShouldBe(pages[0].Entries[0].Reference);
        SnapshotOrigin.Of(VolumeDocument.FromJson<ReplicatedVolumeSnapshot>(imported.ToJsonString()))
            .ShouldBe(new("Block", Filesystem: null, "fast", "ReadWriteMany", "app=db"));
        (await system.RunAsync("snapshot", "restore", "day-2", "data")).Error.ShouldContain("data-20270102-020000 is Pending");
        (await kube.Admin.OutputAsync("get", "configmaps", "-n", system.Namespace, "-l", BackupCatalog.RequestLabel)).ShouldBeEmpty();
    }

    private static async Task CreateVolumesAsync(Testing.Kube.ColoCluster cluster, params string[] names)
    {
        await Task.WhenAll(names.Select(name => cluster.CreateVolumeAsync(name)));
        await Task.WhenAll(names.Select(name => cluster.PhaseAsync(name, "Protected")));
    }

    /// <summary>qemu-io fails if a byte differs.</summary>
    private static async Task GuestAsync(Testing.Kube.ColoCluster cluster, string name, string command)
    {
        JsonNode volume = await cluster.VolumeAsync(name);
        string uri = cluster.Agents[(string)volume["status"]!["currentPrimary"]!].GuestUri((string)volume["metadata"]!["uid"]!);
        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", $"{command} 0 1M", uri)).EnsureSuccess();
    }

    private static async Task ShouldRefuseAsync(Coloctl coloctl, string reason, params string[] arguments)
    {
        ToolResult result = await coloctl.RunAsync(["snapshot", .. arguments]);
        result.Error.ShouldContain(reason);
        result.ExitCode.ShouldBe(2);
    }

    private async Task<Testing.Kube.ColoCluster> StartAsync() =>
        await Testing.Kube.ColoCluster.StartAsync(kube.Server, await kube.NewNamespaceAsync(), "a", "b");

    private async Task AnswerAsync(string @namespace, CatalogPage page)
    {
        string path = $"/api/v1/namespaces/{@namespace}/configmaps";
        JsonNode? request = null;
        await Eventually.TrueAsync(
            async () => (request = (await kube.Server.SendAsync(HttpMethod.Get, $"{path}?labelSelector={BackupCatalog.RequestLabel}"))
                .Body["items"]!.AsArray().FirstOrDefault(map => map!["binaryData"] is null)) is not null,
            "a page is requested");
        JsonObject answer = new() { [BackupCatalog.AnswerKey] = Convert.ToBase64String(BackupCatalog.Encode(page)) };
        JsonObject patch = new() { ["binaryData"] = answer };
        await kube.Server.SendAsync(HttpMethod.Patch, $"{path}/{request!["metadata"]!["name"]}", patch, "application/merge-patch+json");
    }

    /// <summary>The CRDs of VolumeSnapshots, without a schema or a controller.</summary>
    private sealed class StandardApi(Kubectl admin) : IAsyncDisposable
    {
        private static readonly string Crds = Crd("VolumeSnapshot", "Namespaced") + "\n---\n" + Crd("VolumeSnapshotContent", "Cluster");

        public static async Task<IAsyncDisposable> InstallAsync(Kubectl admin)
        {
            await admin.ApplyAsync(Crds);
            (await admin.RunWithInputAsync(Crds, "wait", "--for=condition=Established", "-f", "-")).EnsureSuccess();
            return new StandardApi(admin);
        }

        /// <summary>Follows a VolumeSnapshot to its content, which must refer back to it.</summary>
        public static async Task<string> HandleOfAsync(Kubectl admin, string @namespace, string name)
        {
            JsonNode snapshot = await admin.JsonAsync("get", "volumesnapshots", "-n", @namespace, name);
            string contentName = (string)snapshot["spec"]!["source"]!["volumeSnapshotContentName"]!;
            JsonNode content = (await admin.JsonAsync("get", "volumesnapshotcontents", contentName))["spec"]!;
            ((string?)content["volumeSnapshotRef"]!["uid"]).ShouldBe((string?)snapshot["metadata"]!["uid"]);
            ((string?)content["deletionPolicy"]).ShouldBe("Retain");
            return (string)content["source"]!["snapshotHandle"]!;
        }

        public async ValueTask DisposeAsync() => (await admin.RunWithInputAsync(Crds, "delete", "-f", "-")).EnsureSuccess();

        private static string Crd(string kind, string scope) =>
            $$"""
            apiVersion: apiextensions.k8s.io/v1
            kind: CustomResourceDefinition
            metadata:
              name: {{kind.ToLowerInvariant()}}s.snapshot.storage.k8s.io
              annotations: {api-approved.kubernetes.io: "unapproved, for a test"}
            spec:
              group: snapshot.storage.k8s.io
              scope: {{scope}}
              names: {kind: {{kind}}, plural: {{kind.ToLowerInvariant()}}s}
              versions:
                - {name: v1, served: true, storage: true,
                   schema: {openAPIV3Schema: {type: object, x-kubernetes-preserve-unknown-fields: true} } }
            """;
    }
}
