using System.Collections.Concurrent;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using static Colo.Operator.Tests.Provisioning.StorageCluster;

namespace Colo.Operator.Tests.Provisioning;

/// <summary>Kubernetes binds and releases the claims. The tests only take the scheduler's place.</summary>
[Collection<SharedStorageCluster>]
public sealed partial class ProvisionerTests(StorageCluster cluster) : IAsyncLifetime
{
    private const string Claims = "/api/v1/namespaces/default/persistentvolumeclaims";
    private const string Classes = "/apis/storage.k8s.io/v1/storageclasses";
    private const string Profiles = "/apis/cdi.kubevirt.io/v1beta1/storageprofiles";
    private const string Late = """ "volumeBindingMode": "WaitForFirstConsumer" """;
    private const string Retain = """ "reclaimPolicy": "Retain" """;
    private const string Expandable = """ "allowVolumeExpansion": true """;

    /// <summary>The name of this test's claim and class.</summary>
    private readonly string name = cluster.NewName();
    private string volume = "";

    private string Claim => $"{Claims}/{name}";

    private string Volume => $"{VolumesPath}/{volume}";

    private string PersistentVolume => $"{PersistentVolumesPath}/{volume}";

    public async ValueTask InitializeAsync() => await RunOperatorAsync();

    [Fact]
    public async Task A_claim_gets_a_protected_volume_and_its_deletion_leaves_nothing()
    {
        await CreateClaimAsync(
            """
            "mountOptions": ["noatime"],
            "parameters": {"resync.maxBytesPerSecond": "1000000", "verify.interval": "12h", "csi.storage.k8s.io/fstype": "xfs"}
            """);
        await BoundAsync();

        ReplicatedVolume created = await ReadVolumeAsync();
        created.Status!.Phase.ShouldBe(VolumePhase.Protected);
        created.Spec.Size.ShouldBe(new ByteQuantity(301 << 20), "the minimum of XFS");
        created.Spec.Resync.MaxBytesPerSecond.ShouldBe(1000000);
        created.Spec.Verify.Interval.Value.ShouldBe(TimeSpan.FromHours(12));
        created.Spec.EffectiveRecoveryPoint.ShouldBe(RecoveryPoint.LatestWrite);
        created.Metadata.Annotations!["colo.dev/claim"].ShouldBe($"default/{name}");
        created.Metadata.Labels!["colo.dev/claim-name"].ShouldBe(name);
        JsonNode spec = (await cluster.GetAsync(PersistentVolume))["spec"]!;
        spec["csi"]!.ToJsonString().ShouldBe($$"""{"driver":"csi.colo.dev","volumeHandle":"{{volume}}","fsType":"xfs"}""");
        ((string?)spec["capacity"]!["storage"]).ShouldBe("301Mi");
        ((string?)spec["mountOptions"]![0]).ShouldBe("noatime");
        spec["nodeAffinity"]!["required"]!["nodeSelectorTerms"]!.AsArray().Select(t => t!["matchExpressions"]!.ToJsonString()).ShouldBe(
            ["""[{"key":"csi.colo.dev/driver","operator":"In","values":["true"]}]"""]);

        await cluster.DeleteAsync(Claim);
        await NothingIsLeftAsync();
        cluster.Colo.Agents.Values.ShouldAllBe(a => !Directory.Exists(Path.Combine(a.PoolDirectory, created.Metadata.Uid!)));
    }

    [Theory]
    [InlineData("a")]
    [InlineData("b")]
    public async Task A_claim_that_waits_for_its_pod_gets_the_primary_on_the_selected_node(string letter)
    {
        await CreateClaimAsync(Late);
        await EventAsync(name, "waiting for first consumer");
        (await cluster.FindAsync(Volume)).ShouldBeNull();

        await SelectNodeAsync(cluster.Colo.Node(letter));
        await BoundAsync();
        (await ReadVolumeAsync()).Status!.CurrentPrimary.ShouldBe(cluster.Colo.Node(letter));
    }

    [Fact]
    public async Task A_claim_whose_selected_node_is_gone_gets_a_volume_on_other_nodes()
    {
        await CreateClaimAsync(Late);
        await SelectNodeAsync("gone");
        await BoundAsync();
    }

    [Fact]
    public async Task A_shared_block_claim_gets_ReadWriteMany_as_the_mode_that_the_kubelet_passes_on()
    {
        await CreateClaimAsync(claim: """ "volumeMode": "Block", "accessModes": ["ReadWriteOnce", "ReadWriteMany"] """, size: "0.02Gi");
        await BoundAsync();

        JsonNode spec = (await cluster.GetAsync(PersistentVolume))["spec"]!;
        ((string?)spec["accessModes"]![0]).ShouldBe("ReadWriteMany");
        spec["csi"]!["fsType"].ShouldBeNull();
        (await ReadVolumeAsync()).Spec.Size.Bytes.ShouldBe(5243 * 4096, "0.02Gi, rounded up");
    }

    [Theory]
    [InlineData(""" "parameters": {"pool": "a"} """, "", "16Mi", "'pool' of the StorageClass is unknown (allowed: replicas, ")]
    [InlineData(""" "parameters": {"mode": "Colo"} """, "", "16Mi", "'mode' of the StorageClass is not allowed, because")]
    [InlineData(""" "parameters": {"verify.interval": "1s"} """, "", "16Mi", "'verify.interval' of the StorageClass must be 0")]
    [InlineData(""" "parameters": {"failover.policy": "x"} """, "", "16Mi", "'x' is not one of Automatic, Manual")]
    [InlineData(""" "parameters": {"storagePool": "fast"} """, "", "16Mi", "has no storage pool 'fast'")]
    [InlineData(""" "parameters": {"placement.nodeSelector": "a=b, c=d"} """, "", "16Mi", "without a=b, c=d")]
    [InlineData(""" "parameters": {"csi.storage.k8s.io/fstype": "btrfs"} """, "", "16Mi", "'btrfs' is not supported. Use a StorageClass")]
    [InlineData("", "", "60Ti", "No two nodes can hold a volume of 60Ti. Request at most ")]
    [InlineData(Late, "", "60Ti", "No two nodes can hold a volume of 60Ti. Request at most ")]
    [InlineData("", "", "1e400", "The size must be at most 64Ti")]
    [InlineData("", """ "accessModes": ["ReadWriteMany"] """, "16Mi", "ReadWriteMany needs volumeMode Block")]
    [InlineData("", """ "accessModes": ["ReadOnlyMany"] """, "16Mi", "Use ReadWriteOnce")]
    [InlineData("", """ "dataSource": {"kind": "PersistentVolumeClaim", "name": "a"} """, "16Mi", "claim default/a does not exist")]
    [InlineData("", """ "dataSourceRef": {"apiGroup": "colo.dev", "kind": "ImageSource", "name": "a"} """, "16Mi", "volumeMode Block")]
    [InlineData("", """ "dataSourceRef": {"apiGroup": "a.example", "kind": "Image", "name": "a"} """, "16Mi", "populator for Image")]
    [InlineData("", """ "selector": {"matchLabels": {"a": "b"}} """, "16Mi", "again without spec.selector")]
    public async Task A_claim_that_cannot_be_served_gets_an_Event_and_no_volume(string storageClass, string claim, string size, string text)
    {
        await CreateClaimAsync(storageClass, claim, size);
        await EventAsync(name, text);
        (await cluster.FindAsync(Volume)).ShouldBeNull();
        await cluster.DeleteAsync(Claim);
    }

    [Fact]
    public async Task A_waiting_claim_is_served_when_its_class_is_corrected()
    {
        await CreateClaimAsync(""" "parameters": {"pool": "default"} """);
        await EventAsync(name, "is unknown");
        await cluster.DeleteAsync($"{Classes}/{name}");
        await CreateClassAsync("");
        await BoundAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task Operators_that_crash_after_each_write_provision_and_delete_a_volume()
    {
        await cluster.StopOperatorAsync();
        await CreateClaimAsync();
        await CrashAfterAsync($"POST {VolumesPath}");
        await CrashAfterAsync($"POST {PersistentVolumesPath}");
        await BoundAsync();
        await cluster.DeleteAsync(Claim);
        await CrashAfterAsync($"DELETE {Volume}");
        await CrashAfterAsync($"DELETE {PersistentVolume}");
        await RunOperatorAsync();
        await NothingIsLeftAsync();
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(VolumesPath)]
    [InlineData(PersistentVolumesPath)]
    public async Task A_claim_that_is_deleted_while_it_is_provisioned_leaves_nothing(string lastCreated)
    {
        await cluster.StopOperatorAsync();
        await CreateClaimAsync();
        await CrashAfterAsync($"POST {lastCreated}");
        await cluster.DeleteAsync(Claim);
        await cluster.GoneAsync(Claim);
        await cluster.ShouldBeKeptAsync(volume);

        await RunOperatorAsync();
        await NothingIsLeftAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_PersistentVolume_that_is_deleted_before_its_claim_keeps_the_volume_until_the_claim_goes()
    {
        await CreateClaimAsync();
        await BoundAsync();
        await cluster.DeleteAsync(PersistentVolume);
        await RestartAndSettleAsync();
        await cluster.ShouldBeKeptAsync(volume);

        await cluster.StopOperatorAsync();
        await cluster.DeleteAsync(Claim);
        await PhaseAsync(PersistentVolume, "Released");
        await RunOperatorAsync();
        await NothingIsLeftAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_retained_volume_outlives_claim_and_PersistentVolume_even_if_the_operator_never_saw_it_bound()
    {
        await cluster.StopOperatorAsync();
        await CreateClaimAsync(Retain);
        await CrashAfterAsync($"POST {PersistentVolumesPath}");
        await BoundAsync();
        await cluster.DeleteAsync(Claim);
        await cluster.DeleteAsync(PersistentVolume);
        await PhaseAsync(PersistentVolume, "Released");

        await RunOperatorAsync();
        await cluster.GoneAsync(PersistentVolume);
        await RestartAndSettleAsync();
        await cluster.ShouldBeKeptAsync(volume);
    }

    [Fact, Trait("Run", "rare")]
    public async Task An_outdated_cache_of_the_claims_gives_a_retained_volume_no_new_PersistentVolume()
    {
        await cluster.StopOperatorAsync();
        await CreateClaimAsync();
        await Eventually.TrueAsync(
            async () => (await cluster.GetAsync(Claim))["metadata"]!["annotations"] is not null, "the claim names its provisioner");
        ConcurrentQueue<string> sent = [];
        await cluster.RunOperatorWithOutdatedClaimsAsync(sent.Enqueue);
        await BoundAsync();
        await cluster.PatchAsync(PersistentVolume, """{"spec": {"persistentVolumeReclaimPolicy": "Retain"}}""");
        await Eventually.TrueAsync(
            async () => !(await ReadVolumeAsync()).Metadata.Labels!.ContainsKey("colo.dev/provisioning"), "the volume is provisioned");
        await cluster.DeleteAsync(Claim);
        await cluster.GoneAsync(Claim);
        sent.Clear();
        await cluster.DeleteAsync(PersistentVolume);

        // Each change of the volume causes a reconcile. The second read of the claim proves that the first reconcile has ended.
        int changes = 0;
        await Eventually.TrueAsync(
            async () =>
            {
                sent.ShouldNotContain($"POST {PersistentVolumesPath}");
                await cluster.PatchAsync(Volume, $$"""{"metadata": {"annotations": {"change": "{{++changes}}"} } }""");
                return sent.Count(s => s == $"GET {Claim}") >= 2;
            },
            "the operator has handled the cached claim");
        sent.ShouldNotContain($"POST {PersistentVolumesPath}");
        await cluster.ShouldBeKeptAsync(volume);
    }

    [Fact]
    public async Task A_released_volume_is_deleted_when_its_policy_changes_to_Delete()
    {
        await CreateClaimAsync(Retain);
        await BoundAsync();
        await cluster.DeleteAsync(Claim);
        await PhaseAsync(PersistentVolume, "Released");
        await cluster.PatchAsync(PersistentVolume, """{"spec": {"persistentVolumeReclaimPolicy": "Delete"}}""");
        await NothingIsLeftAsync();
    }

    [Fact]
    public async Task A_volume_that_another_PersistentVolume_names_is_kept_and_names_the_new_claim()
    {
        await CreateClaimAsync();
        await BoundAsync();
        string other = cluster.NewName();
        await CreatePersistentVolumeAsync(other, "Retain");
        await cluster.CreateAsync(Claims, ClaimJson(other, "16Mi", $""" "volumeName": "{other}" """));
        await cluster.DeleteAsync(Claim);

        await EventAsync(volume, $"because the PersistentVolume {other} is in use or retained");
        await cluster.ShouldBeKeptAsync(volume);
        await Eventually.TrueAsync(
            async () => (await ReadVolumeAsync()).Metadata.Annotations!["colo.dev/claim"] == $"default/{other}", "it names the new claim");
    }

    [Fact]
    public async Task A_volume_that_the_driver_did_not_create_is_kept_whatever_its_PersistentVolume_says()
    {
        volume = name;
        await cluster.Colo.CreateVolumeAsync(volume);
        await CreatePersistentVolumeAsync(volume, "Delete");
        await cluster.CreateAsync(Claims, ClaimJson(name, "16Mi", $""" "volumeName": "{volume}" """));
        await BoundAsync();
        await IsNotedAsBoundAsync();
        await cluster.DeleteAsync(Claim);

        await EventAsync(volume, "because the driver did not create it");
        await cluster.ShouldBeKeptAsync(volume);
    }

    [Fact]
    public async Task The_capacity_of_a_class_covers_every_node_of_the_driver_and_follows_the_pools()
    {
        JsonNode created = await CreateClassAsync(Late + """, "parameters": {"placement.nodeSelector": "disk=fast"} """);
        string path = $"/apis/storage.k8s.io/v1/namespaces/{Namespace}/csistoragecapacities/colo-{created["metadata"]!["uid"]}";
        await Eventually.TrueAsync(async () => (string?)(await cluster.FindAsync(path))?["maximumVolumeSize"] == "0", "no node fits");

        foreach (string node in cluster.Colo.Agents.Keys)
        {
            await cluster.PatchAsync($"/api/v1/nodes/{node}", """{"metadata": {"labels": {"disk": "fast"}}}""");
        }

        await Eventually.TrueAsync(async () => (string?)(await cluster.GetAsync(path))["maximumVolumeSize"] != "0", "two nodes fit");
        JsonNode capacity = await cluster.GetAsync(path);
        ((string?)capacity["storageClassName"]).ShouldBe(name);
        capacity["nodeTopology"]!.ToJsonString().ShouldBe("""{"matchExpressions":[{"key":"csi.colo.dev/node","operator":"Exists"}]}""");
    }

    [Fact]
    public async Task An_empty_StorageProfile_of_CDI_gets_the_access_modes_and_keeps_its_clone_strategy()
    {
        await CreateClassAsync("");
        await CreateProfileAsync("csi.colo.dev");

        JsonNode? spec = null;
        await Eventually.TrueAsync(
            async () => (spec = (await cluster.GetAsync($"{Profiles}/{name}"))["spec"])!["claimPropertySets"] is not null, "it is filled");
        spec!["claimPropertySets"]![0]!.ToJsonString().ShouldBe("""{"accessModes":["ReadWriteMany"],"volumeMode":"Block"}""");
        ((string?)spec["cloneStrategy"]).ShouldBe("snapshot");
    }

    [Fact]
    public async Task The_operators_token_writes_only_the_spec_of_its_own_StorageProfiles()
    {
        await CreateProfileAsync("other");
        Kubectl asOperator = cluster.Colo.Server.KubectlFor(cluster.Colo.OperatorKubeconfig);
        const string Spec = """{"spec": {"cloneStrategy": "copy"}}""";
        const string Foreign = "only StorageProfiles of the driver csi.colo.dev";
        await Eventually.TrueAsync(async () => (await PatchAsync(Spec)).Contains(Foreign), "the policy applies");
        (await PatchAsync("""{"status": {"provisioner": "csi.colo.dev"}}""")).ShouldContain(Foreign);

        await cluster.PatchAsync($"{Profiles}/{name}", """{"status": {"provisioner": "csi.colo.dev"}}""");
        (await PatchAsync(Spec)).ShouldBeEmpty();
        (await PatchAsync("""{"status": {"provisioner": "other"}}""")).ShouldContain("only the spec");
        (await PatchAsync("""{"metadata": {"finalizers": ["a.example/b"]}}""")).ShouldContain("only the spec");

        async Task<string> PatchAsync(string json) =>
            (await asOperator.RunAsync("patch", "storageprofile", name, "--type=merge", "--dry-run=server", "-p", json)).Error;
    }

    [Fact]
    public async Task The_operators_token_cannot_write_a_PersistentVolume_of_another_driver()
    {
        string manifest = $$"""
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "{{name}}"},
             "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"}, "hostPath": {"path": "/"} } }
            """;
        const string Denied = "only PersistentVolumes of the driver csi.colo.dev";
        Kubectl asOperator = cluster.Colo.Server.KubectlFor(cluster.Colo.OperatorKubeconfig);
        await Eventually.TrueAsync(
            async () => (await asOperator.RunWithInputAsync(manifest, "create", "--dry-run=server", "-f", "-")).Error.Contains(Denied),
            "the policy rejects the creation");

        await cluster.CreateAsync(PersistentVolumesPath, manifest);
        (await asOperator.RunAsync("label", "pv", name, "a=b")).Error.ShouldContain(Denied);
        (await asOperator.RunAsync("delete", "pv", name)).Error.ShouldContain(Denied);

        async Task<string> CreateOursAsync(string annotations, string secret) => (await asOperator.RunWithInputAsync(
            $$"""
            {"apiVersion": "v1", "kind": "PersistentVolume", "metadata": {"name": "{{name}}-own", "annotations": { {{annotations}} } },
             "spec": {"accessModes": ["ReadWriteOnce"], "capacity": {"storage": "1Gi"},
                      "csi": { {{secret}} "driver": "csi.colo.dev", "volumeHandle": "foreign"} } }
            """,
            "create", "--dry-run=server", "-f", "-")).Error;
        (await CreateOursAsync("\"pv.kubernetes.io/provisioned-by\": \"other\"", "")).ShouldContain("another provisioner");
        (await CreateOursAsync("", "\"nodeStageSecretRef\": {\"name\": \"a\", \"namespace\": \"b\"},")).ShouldContain("names a Secret");
    }

    [Fact]
    public async Task The_operators_token_writes_only_the_progress_of_its_own_claims()
    {
        await CreateClaimAsync(Late);
        const string Denied = "only the conditions and the allocated resources";
        await Eventually.TrueAsync(
            async () => (await PatchAsync("""{"status": {"capacity": {"storage": "1Gi"}}}""")).Contains(Denied), "the policy applies");
        (await PatchAsync("""{"metadata": {"annotations": {"a": "b"}}}""")).ShouldContain(Denied);

        await cluster.PatchAsync(Claim, """{"metadata": {"annotations": {"volume.kubernetes.io/storage-provisioner": "other"}}}""");
        (await PatchAsync("""{"status": {"allocatedResources": {"storage": "1Gi"}}}""")).ShouldContain("another provisioner");

        // Unlike the operator, kubectl reads the status before it writes. The group allows that.
        async Task<string> PatchAsync(string json) => (await cluster.Colo.Server.Admin.RunAsync(
            "patch", "pvc", name, "-n", "default", "--subresource=status", "--type=merge", "--dry-run=server", "-p", json,
            $"--as=system:serviceaccount:{cluster.Colo.Namespace}:colo-operator", "--as-group=system:masters")).Error;
    }

    [Fact]
    public async Task A_claim_that_requests_too_much_gets_an_Event_and_grows_after_a_smaller_request()
    {
        await CreateClaimAsync(Expandable);
        await BoundAsync();

        await RequestAsync("60Ti");
        await EventAsync(name, "cannot grow to 60Ti, because the pool on");
        await EventAsync(volume, "cannot grow to 60Ti, because the pool on");
        await ResizeIsAsync("ControllerResizeError", "ControllerResizeInfeasible", "60Ti");

        await RequestAsync("32Mi");
        await WaitsForNodeAsync("32Mi");
        await EventAsync(volume, "has grown from 16Mi to 32Mi");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_claim_that_lowers_its_request_during_a_growth_is_charged_for_the_larger_size()
    {
        await CreateClaimAsync(Expandable);
        await BoundAsync();
        await cluster.StopOperatorAsync();
        await RequestAsync("64Mi");
        await CrashAfterAsync($"PATCH {Claim}/status");
        (await ReadVolumeAsync()).Spec.Size.ToString().ShouldBe("16Mi", "the claim is charged before the volume grows");
        await ResizeIsAsync("Resizing", "ControllerResizeInProgress", "64Mi");

        // This is the operator's next write.
        await cluster.PatchAsync(Volume, """{"spec": {"size": "64Mi"}}""");
        await RequestAsync("32Mi");
        await RunOperatorAsync();

        await WaitsForNodeAsync("64Mi");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Volumes_that_grow_at_the_same_moment_do_not_overcommit_a_pool()
    {
        DriveInfo pool = new(cluster.Colo["a"].PoolDirectory);
        long sizeBytes = (pool.AvailableFreeSpace * 3 / 4) >> 20 << 20;
        int fitting = (int)(pool.TotalSize / sizeBytes);
        string[] names = [.. Enumerable.Range(0, fitting + 1).Select(i => $"{name}-{i}")];
        await Task.WhenAll(names.Select(n => cluster.Colo.CreateVolumeAsync(n)));
        await Task.WhenAll(names.Select(n => cluster.Colo.PhaseAsync(n, "Protected")));

        await Task.WhenAll(names.Select(n => cluster.PatchAsync($"{VolumesPath}/{n}", $$"""{"spec": {"size": {{sizeBytes}} } }""")));

        bool[] hasGrown = await Task.WhenAll(names.Select(HasGrownAsync));
        await Task.WhenAll(names.Select(n => cluster.DeleteAsync($"{VolumesPath}/{n}")));
        await Task.WhenAll(names.Select(n => cluster.GoneAsync($"{VolumesPath}/{n}")));
        hasGrown.Count(g => g).ShouldBeInRange(1, fitting);

        async Task<bool> HasGrownAsync(string volumeName)
        {
            bool isRecorded = false;
            await Eventually.TrueAsync(
                async () => (isRecorded = (await cluster.Colo.VolumeAsync(volumeName))["status"]!["minSizeBytes"] is not null)
                    || await cluster.Colo.ConditionAsync(volumeName, "SpecApplied", "reason") == "CannotGrow",
                $"the growth of {volumeName} is recorded or refused");
            return isRecorded;
        }
    }

    [Theory, Trait("Run", "faults")]
    [InlineData($"PATCH {VolumesPath}/")]
    [InlineData($"PATCH {Claims}/")]
    [InlineData($"PATCH {PersistentVolumesPath}/")]
    public async Task A_claim_grows_although_the_operator_crashes(string write)
    {
        await CreateClaimAsync(Expandable);
        await BoundAsync();
        await cluster.StopOperatorAsync();
        await RequestAsync("32Mi");

        await CrashAfterAsync(write + (write.Contains(Claims) ? name : volume));
        await RunOperatorAsync();

        await WaitsForNodeAsync("32Mi");
    }

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private async Task CreateProfileAsync(string provisioner)
    {
        await cluster.Colo.Admin.ApplyAsync(
            """
            apiVersion: apiextensions.k8s.io/v1
            kind: CustomResourceDefinition
            metadata: {name: storageprofiles.cdi.kubevirt.io}
            spec:
              group: cdi.kubevirt.io
              scope: Cluster
              names: {kind: StorageProfile, plural: storageprofiles}
              versions:
                - name: v1beta1
                  served: true
                  storage: true
                  # The fields and limits that CDI declares. The server drops any other field.
                  schema:
                    openAPIV3Schema:
                      type: object
                      required: [spec]
                      properties:
                        status: {type: object, properties: {provisioner: {type: string}}}
                        spec:
                          type: object
                          properties:
                            cloneStrategy: {type: string}
                            claimPropertySets:
                              type: array
                              maxItems: 8
                              items:
                                type: object
                                required: [accessModes, volumeMode]
                                properties:
                                  volumeMode: {type: string, enum: [Block, Filesystem]}
                                  accessModes:
                                    type: array
                                    maxItems: 4
                                    items: {type: string, enum: [ReadWriteOnce, ReadOnlyMany, ReadWriteMany, ReadWriteOncePod]}
            """);
        await Eventually.TrueAsync(async () => (await cluster.Colo.Admin.RunAsync("get", "--raw", Profiles)).ExitCode == 0, "it is served");
        await cluster.CreateAsync(
            Profiles,
            $$"""
            {"apiVersion": "cdi.kubevirt.io/v1beta1", "kind": "StorageProfile", "metadata": {"name": "{{name}}"},
             "spec": {"cloneStrategy": "snapshot"}, "status": {"provisioner": "{{provisioner}}"} }
            """);
    }

    private Task RunOperatorAsync() => cluster.RunOperatorAsync(withSocket: false);

    private async Task CrashAfterAsync(string write) => await (await cluster.RunOperatorUntilAsync(withSocket: false, write))();

    /// <summary>A new operator queues every volume first. It has handled them when a later claim is bound.</summary>
    private async Task RestartAndSettleAsync()
    {
        await cluster.StopOperatorAsync();
        await RunOperatorAsync();
        string later = cluster.NewName();
        await cluster.CreateAsync(Claims, ClaimJson(later, "16Mi", ""));
        await PhaseAsync($"{Claims}/{later}", "Bound");
    }

    private Task<JsonNode> CreateClassAsync(string fields) =>
        cluster.CreateAsync(Classes, With($$"""{"metadata": {"name": "{{name}}"}, "provisioner": "csi.colo.dev"}""", fields));

    private async Task CreateClaimAsync(string storageClass = "", string claim = "", string size = "16Mi")
    {
        await CreateClassAsync(storageClass);
        volume = "pvc-" + (string?)(await cluster.CreateAsync(Claims, ClaimJson(name, size, claim)))["metadata"]!["uid"];
    }

    private string ClaimJson(string claimName, string size, string fields)
    {
        string spec = $$"""
            {"storageClassName": "{{name}}", "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "{{size}}"} } }
            """;
        return $$"""{"metadata": {"name": "{{claimName}}"}, "spec": {{With(spec, fields)}} }""";
    }

    private Task<JsonNode> CreatePersistentVolumeAsync(string persistentName, string policy) => cluster.CreateAsync(
        PersistentVolumesPath,
        $$"""
        {"metadata": {"name": "{{persistentName}}", "annotations": {"pv.kubernetes.io/provisioned-by": "csi.colo.dev"} },
         "spec": {"storageClassName": "{{name}}", "accessModes": ["ReadWriteOnce"], "capacity": {"storage": "16Mi"},
                  "persistentVolumeReclaimPolicy": "{{policy}}", "csi": {"driver": "csi.colo.dev", "volumeHandle": "{{volume}}"} } }
        """);

    private Task RequestAsync(string size) =>
        cluster.PatchAsync(Claim, $$"""{"spec": {"resources": {"requests": {"storage": "{{size}}"} } } }""");

    private async Task WaitsForNodeAsync(string size)
    {
        await ResizeIsAsync("FileSystemResizePending", "NodeResizePending", size);
        ((string?)(await cluster.GetAsync(PersistentVolume))["spec"]!["capacity"]!["storage"]).ShouldBe(size);
        (await ReadVolumeAsync()).Status!.Size.ToString().ShouldBe(size);
    }

    private Task ResizeIsAsync(string condition, string state, string size) => Eventually.TrueAsync(
        async () => (await cluster.GetAsync(Claim))["status"] is { } status && status["conditions"] is JsonArray { Count: 1 } conditions
            && ((string?)conditions[0]!["type"], (string?)status["allocatedResourceStatuses"]!["storage"]) == (condition, state)
            && (string?)status["allocatedResources"]!["storage"] == size,
        $"the claim has only the condition {condition}");

    private Task SelectNodeAsync(string node) =>
        cluster.PatchAsync(Claim, $$"""{"metadata": {"annotations": {"volume.kubernetes.io/selected-node": "{{node}}"} } }""");

    private async Task<ReplicatedVolume> ReadVolumeAsync() =>
        VolumeDocument.FromJson<ReplicatedVolume>((await cluster.GetAsync(Volume)).ToJsonString());

    private Task BoundAsync() => PhaseAsync(Claim, "Bound");

    private Task PhaseAsync(string path, string phase) =>
        Eventually.TrueAsync(async () => (string?)(await cluster.GetAsync(path))["status"]?["phase"] == phase, $"{path} is {phase}");

    private Task NothingIsLeftAsync() => Task.WhenAll(cluster.GoneAsync(PersistentVolume), cluster.GoneAsync(Volume));

    private async Task EventAsync(string about, string text)
    {
        string[] messages = [];
        try
        {
            await Eventually.TrueAsync(
                async () =>
                {
                    JsonNode events = await cluster.GetAsync($"/api/v1/events?fieldSelector=involvedObject.name%3D{about}");
                    messages = [.. events["items"]!.AsArray().Select(e => (string)e!["message"]!)];
                    return messages.Any(m => m.Contains(text, StringComparison.Ordinal));
                },
                $"{about} has an Event with \"{text}\"");
        }
        finally
        {
            TestContext.Current.TestOutputHelper?.WriteLine(string.Join('\n', messages));
        }
    }

    /// <summary>Adds or replaces fields of a JSON object.</summary>
    private static string With(string json, string fields)
    {
        JsonNode merged = JsonNode.Parse(json)!;
        foreach ((string field, JsonNode? value) in JsonNode.Parse($"{{{fields}}}")!.AsObject())
        {
            merged[field] = value?.DeepClone();
        }

        return merged.ToJsonString();
    }
}
