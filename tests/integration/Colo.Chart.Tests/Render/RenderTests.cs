using System.Text.Json.Nodes;
using Colo.Testing;

namespace Colo.Chart.Tests.Render;

public sealed class RenderTests
{
    [Fact]
    public async Task Helm_lint_finds_nothing()
    {
        ToolResult lint = await ColoChart.HelmAsync("lint", "--strict", ColoChart.Folder);
        lint.EnsureSuccess().ShouldContain("0 chart(s) failed");
        ToolResult everything = await ColoChart.HelmAsync(["lint", "--strict", ColoChart.Folder, .. ColoChart.Everything]);
        everything.EnsureSuccess().ShouldNotContain("[WARNING]");
    }

    [Theory]
    [InlineData("1.30")]
    [InlineData("v1.30.1+k3s1")]
    [InlineData("v1.31.14-gke.2700")]
    public async Task Every_supported_cluster_gets_the_admission_policies(string version) =>
        (await ColoChart.TemplateAsync(version)).Count(m => m.Kind == "ValidatingAdmissionPolicy").ShouldBe(25);

    [Fact]
    public async Task An_unsupported_cluster_is_refused() =>
        (await ColoChart.TryTemplateAsync("1.29")).Error.ShouldContain("incompatible with Kubernetes v1.29");

    [Fact]
    public async Task Every_object_has_the_standard_labels()
    {
        foreach (Manifest manifest in (await ColoChart.TemplateAsync(ColoChart.Newest, ColoChart.Everything))
            .Where(m => m.Kind != "CustomResourceDefinition"))
        {
            JsonNode labels = manifest.Content["metadata"]!["labels"].ShouldNotBeNull(manifest.Id);
            ((string?)labels["app.kubernetes.io/name"]).ShouldBe("colo-operator", manifest.Id);
            ((string?)labels["team"]).ShouldBe("storage", manifest.Id);
            bool isClusterWide = manifest.Kind is "ClusterRole" or "ClusterRoleBinding" or "CSIDriver" or "StorageClass" or "APIService"
                or "FlowSchema" or "PriorityLevelConfiguration" or "PriorityClass"
                || manifest.Kind.StartsWith("ValidatingAdmissionPolicy", StringComparison.Ordinal);
            string expected = manifest.Name == "colo-operator-lost-nodes" ? "kube-node-lease" : ColoChart.Namespace;
            ((string?)manifest.Content["metadata"]!["namespace"]).ShouldBe(isClusterWide ? null : expected, manifest.Id);
        }
    }

    [Fact]
    public async Task The_operator_runs_without_any_right_over_its_node()
    {
        Manifest deployment = (await ColoChart.TemplateAsync(ColoChart.Newest)).Single(m => m.Kind == "Deployment");
        JsonNode pod = deployment.Spec["template"]!["spec"]!;
        ((bool)pod["securityContext"]!["runAsNonRoot"]!).ShouldBeTrue();
        ((bool)deployment.Container["securityContext"]!["readOnlyRootFilesystem"]!).ShouldBeTrue();
        pod["hostNetwork"].ShouldBeNull();
        pod["volumes"]!.AsArray().ShouldAllBe(v => v!["hostPath"] == null);
    }

    [Fact]
    public async Task Guests_over_TCP_reach_the_agent_of_their_node_even_if_its_pool_has_failed()
    {
        Manifest service = (await ColoChart.TemplateAsync(ColoChart.Newest, "--set", "agent.guestTcp.enabled=true"))
            .Single(m => m.Kind == "Service" && (string?)m.Spec["internalTrafficPolicy"] == "Local");

        ((bool?)service.Spec["publishNotReadyAddresses"]).ShouldBe(true);
    }

    [Fact]
    public async Task Pools_with_the_same_parent_share_one_mount_and_their_own_disks_are_not_mounted()
    {
        Manifest daemonSet = (await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "csi.enabled=false", "--set-json",
            """agent.pools=[{"name":"a","path":"/pools/a","mount":"/pools"},{"name":"b","path":"/pools/b","mount":"/pools"}]"""))
            .Single(m => m.Kind == "DaemonSet");

        daemonSet.Spec["template"]!["spec"]!["volumes"]!.AsArray().Select(v => (string?)v!["hostPath"]?["path"]).OfType<string>()
            .ShouldBe(["/pools", "/var/lib/colo-agent", "/proc/1/mountinfo", "/run/colo", "/dev/shm/colo"]);
        daemonSet.Arguments.ShouldContain("--pool=b=/pools/b");
    }

    [Theory]
    [InlineData("""{"name":"a","path":"/pools2/a","mount":"/pools"}""", "must contain its path /pools2/a")]
    [InlineData("""{"name":"a","path":"/var/lib/a","mount":"/var/lib"}""", "must not contain csi.kubeletDirectory")]
    [InlineData("""{"name":"a","path":"/pools/a","mount":"/pools","type":"Directory"}""", "type Directory would not check its path")]
    [InlineData("""{"name":"a","path":"/var/lib/colo-agent"}""", "must not contain agent.stateDirectory")]
    public async Task A_wrong_mount_of_a_pool_is_refused(string pool, string error) =>
        (await ColoChart.TryTemplateAsync(ColoChart.Newest, "--set-json", $"agent.pools=[{pool}]")).Error.ShouldContain(error);

    [Fact]
    public async Task The_agent_and_the_keeper_can_return_to_a_node_that_is_tainted_as_lost()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "agent.tolerations[0].key=own,agent.tolerations[0].operator=Exists");

        manifests.Where(m => m.Kind == "DaemonSet")
            .Select(m => string.Join(' ', m.Spec["template"]!["spec"]!["tolerations"]!.AsArray().Select(t => (string?)t!["key"])))
            .ShouldBe(["own colo.dev/node-lost", "own colo.dev/node-lost"]);
    }

    [Fact]
    public async Task Without_CSI_an_agent_gets_only_the_network_pools_sockets_and_buffers_of_its_node()
    {
        Manifest daemonSet = (await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "csi.enabled=false", "--set-json",
            """agent.pools=[{"name":"default","path":"/var/lib/colo/default"},{"name":"fast","path":"/mnt/nvme","type":"Directory"}]"""))
            .Single(m => m.Kind == "DaemonSet");
        JsonNode pod = daemonSet.Spec["template"]!["spec"]!;
        pod["volumes"]!.AsArray().Select(v => v!["hostPath"]?["path"]).Where(p => p is not null).Select(p => (string)p!)
            .ShouldBe(["/var/lib/colo/default", "/mnt/nvme", "/var/lib/colo-agent", "/proc/1/mountinfo", "/run/colo", "/dev/shm/colo"]);
        pod["hostPID"].ShouldBeNull();
        pod["hostIPC"].ShouldBeNull();
        JsonNode security = daemonSet.Container["securityContext"]!;
        security["privileged"].ShouldBeNull();
        ((string?)security["capabilities"]!["drop"]![0]).ShouldBe("ALL");
        security["capabilities"]!["add"]!.ToJsonString().ShouldBe("""["KILL","SETGID","SETUID"]""");
        daemonSet.Arguments.ShouldContain("--pool=fast=/mnt/nvme");

        // A message of the agent names paths: they must be those of the node.
        foreach (JsonNode? mount in daemonSet.Container["volumeMounts"]!.AsArray())
        {
            JsonNode volume = pod["volumes"]!.AsArray().Single(v => (string)v!["name"]! == (string)mount!["name"]!)!;
            if (volume["hostPath"] is { } hostPath && (string?)hostPath["type"] != "File")
            {
                ((string)mount!["mountPath"]!).ShouldBe((string)hostPath["path"]!);
            }
        }
    }

    /// <summary>An agent that ends with the last copy of a volume's mount would wait for its own device.</summary>
    [Fact]
    public async Task Only_the_keepers_pod_sees_the_mounts_of_volumes_and_Kubernetes_does_not_replace_it()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", "csi.kubeletDirectory=/k");
        Manifest agent = manifests.Single(m => m.IsAgent), keeper = manifests.Single(m => m.Id == "DaemonSet/colo-operator-keeper");
        agent.Arguments.ShouldContain("--csi-kubelet-directory=/k");
        agent.Container["volumeMounts"]!.AsArray().Select(m => (string)m!["mountPath"]!)
            .Where(path => path.StartsWith("/k", StringComparison.Ordinal)).ShouldBe(["/k/plugins/csi.colo.dev", "/k/plugins_registry"]);
        keeper.Spec["template"]!["spec"]!["containers"]![1]!["volumeMounts"]!.AsArray()
            .Where(m => (string?)m!["mountPropagation"] == "Bidirectional").Select(m => (string)m!["mountPath"]!)
            .ShouldBe(["/k/pods", "/k/plugins"]);
        ((string?)keeper.Spec["updateStrategy"]!["type"]).ShouldBe("OnDelete");
    }

    [Fact]
    public async Task Agents_are_upgraded_one_by_one_and_stay_on_cordoned_nodes()
    {
        Manifest daemonSet = (await ColoChart.TemplateAsync(ColoChart.Newest)).Single(m => m.IsAgent);
        ((long)daemonSet.Spec["updateStrategy"]!["rollingUpdate"]!["maxUnavailable"]!).ShouldBe(1);
        JsonNode pod = daemonSet.Spec["template"]!["spec"]!;
        JsonNode toleration = pod["tolerations"]!.AsArray()[0]!;
        toleration.ToJsonString().ShouldBe("""{"operator":"Exists"}""");
        ((string?)pod["priorityClassName"]).ShouldBe("system-node-critical");
    }

    [Fact]
    public async Task The_values_of_VMs_reach_the_operator()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "image.repository=r/colo,image.tag=v7,agent.runDirectory=/run/x",
            "--set", "imagePullSecrets[0].name=a,imagePullSecrets[1].name=b", "--set", "vm.enabled=true,vm.allowedBridges={br0,br1}",
            "--set", "vm.kvmResource=d.io/kvm,vm.tunResource=d.io/tun,vm.priorityClassName=high");
        manifests.Single(m => m.Kind == "Deployment").Arguments.Where(a => a.StartsWith("--vm-", StringComparison.Ordinal)).ShouldBe(
        [
            "--vm-image=r/colo-vm:v7", "--vm-image-pull-policy=IfNotPresent", "--vm-image-pull-secrets=a,b",
            "--vm-socket-directory=/run/x/sockets", "--vm-accelerator=kvm", "--vm-allowed-bridges=br0,br1", "--vm-kvm-resource=d.io/kvm",
            "--vm-tun-resource=d.io/tun", "--vm-priority-class=high",
        ]);
    }

    [Fact]
    public async Task A_digest_wins_over_a_tag()
    {
        string digest = "sha256:" + new string('a', 64);
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "image.repository=registry.example/x/colo", "--set", "image.tag=v7",
            "--set", $"image.digest.agent={digest}");
        ((string?)manifests.Single(m => m.Kind == "Deployment").Container["image"]).ShouldBe("registry.example/x/colo-operator:v7");
        ((string?)manifests.Single(m => m.IsAgent).Container["image"]).ShouldBe($"registry.example/x/colo-agent@{digest}");
    }

    [Fact]
    public async Task The_CRD_is_that_of_the_repository_and_outlives_the_release()
    {
        Manifest rendered = (await ColoChart.TemplateAsync("1.30")).Single(m => m.Name == "replicatedvolumes.colo.dev");
        Manifest source = Manifest.Parse(await File.ReadAllTextAsync(Path.Combine(
            Testing.Local.Built.Repository, "crds", "colo.dev_replicatedvolumes.yaml"))).ShouldHaveSingleItem();
        ((string?)rendered.Content["metadata"]!["annotations"]!["helm.sh/resource-policy"]).ShouldBe("keep");
        JsonNode.DeepEquals(rendered.Spec, source.Spec).ShouldBeTrue();
        (await ColoChart.TemplateAsync(ColoChart.Newest, "--set", "crds.install=false"))
            .ShouldNotContain(m => m.Kind == "CustomResourceDefinition");
    }

    [Theory]
    [InlineData("none", 0, 0)]
    [InlineData("managed", 2, 0)]
    [InlineData("selfSigned", 2, 0)]
    [InlineData("certManager", 0, 3)]
    public async Task The_TLS_mode_selects_the_source_of_certificates(string mode, int secrets, int certificates)
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", $"tls.mode={mode}");
        manifests.Count(m => m.Kind == "Secret").ShouldBe(secrets);
        manifests.Count(m => m.Kind == "Certificate").ShouldBe(certificates);
        bool isOn = mode != "none";
        manifests.Single(m => m.IsAgent).Arguments.Any(a => a.StartsWith("--tls-", StringComparison.Ordinal)).ShouldBe(isOn);
        manifests.Single(m => m.Kind == "Deployment").Arguments.Any(a => a.StartsWith("--tls-", StringComparison.Ordinal)).ShouldBe(isOn);
    }

    [Fact]
    public async Task A_custom_issuer_issues_both_certificates()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "tls.mode=certManager", "--set", "tls.issuerRef.name=corp",
            "--set", "tls.issuerRef.kind=ClusterIssuer");
        manifests.ShouldNotContain(m => m.Kind == "Issuer");
        Manifest[] certificates = [.. manifests.Where(m => m.Kind == "Certificate")];
        certificates.Select(c => (string)c.Spec["dnsNames"]![0]!).ShouldBe(["colo-operator", "colo-agent"]);
        certificates.ShouldAllBe(c => (string)c.Spec["issuerRef"]!["name"]! == "corp");
    }

    [Fact]
    public async Task Guests_over_TCP_are_switched_on_at_the_agents_and_at_the_operator_and_show_certificates()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", "agent.guestTcp.enabled=true");
        manifests.Single(m => m.Kind == "Deployment").Arguments.ShouldContain("--guest-tcp=true");
        manifests.Single(m => m.IsAgent).Arguments.ShouldContain("--guest-listen=0.0.0.0:9542");
        manifests.Single(m => m.IsAgent).Arguments.ShouldContain("--guest-tls=auto");
        manifests.Single(m => m.IsAgent).Arguments.ShouldContain("--guest-nodes=all");
        string service = manifests.Single(m => m.Kind == "Service").Name;
        manifests.Single(m => m.Kind == "Deployment").Arguments
            .ShouldContain(a => a.StartsWith($"--guest-address=nbds://{service}.", StringComparison.Ordinal));
        IReadOnlyList<Manifest> without = await ColoChart.TemplateAsync(ColoChart.Newest);
        without.Single(m => m.IsAgent).Arguments.ShouldNotContain("--guest-nodes=all");
        without.Single(m => m.Kind == "Deployment").Arguments.ShouldNotContain(a => a.StartsWith("--guest-tcp", StringComparison.Ordinal));
        without.Single(m => m.IsAgent).Arguments
            .ShouldNotContain(a => a.StartsWith("--guest-listen", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Only_the_agents_user_may_read_its_token()
    {
        Manifest daemonSet = (await ColoChart.TemplateAsync(ColoChart.Newest)).Single(m => m.IsAgent);

        daemonSet.Spec["template"]!["spec"]!["volumes"]!.AsArray().Where(v => v!["projected"] is not null)
            .Select(v => v!["projected"]!["defaultMode"]?.ToString()).ShouldBe(["256"]);
    }

    [Fact]
    public async Task A_guests_socket_belongs_to_root_unless_a_group_is_chosen()
    {
        Manifest daemonSet = (await ColoChart.TemplateAsync(ColoChart.Newest, "--set", "agent.guestSocket.group=107"))
            .Single(m => m.IsAgent);
        daemonSet.Arguments.ShouldContain("--guest-socket-group=107");
        daemonSet.Arguments.ShouldContain("--guest-socket-mode=0660");
        daemonSet.Spec["template"]!["spec"]!["securityContext"]!["supplementalGroups"]!.ToJsonString().ShouldBe("[107]");

        Manifest rootOnly = (await ColoChart.TemplateAsync(ColoChart.Newest)).Single(m => m.IsAgent);
        rootOnly.Arguments.ShouldNotContain(a => a.StartsWith("--guest-socket-group", StringComparison.Ordinal));
        rootOnly.Spec["template"]!["spec"]!["securityContext"]!["supplementalGroups"].ShouldBeNull();
    }

    [Fact]
    public async Task By_default_each_nodes_agent_requests_a_certificate_of_its_own_and_none_is_shared()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(ColoChart.Newest);
        Manifest daemonSet = manifests.Single(m => m.IsAgent), deployment = manifests.Single(m => m.Kind == "Deployment");
        daemonSet.Arguments.ShouldContain("--tls-signer=colo.dev/agent");
        daemonSet.Arguments.ShouldContain("--tls-node-names-required=true");
        deployment.Arguments.ShouldContain("--signing-key-file=/etc/colo/authority/tls.key");
        deployment.Arguments.ShouldContain("--tls-node-names-required=true");
        manifests.Where(m => m.Kind == "Secret").Select(m => m.Id).Order(StringComparer.Ordinal)
            .ShouldBe(["Secret/colo-operator-managed-ca", "Secret/colo-operator-trust"]);
    }

    /// <summary>A user who can replace the CA controls every agent. Users who may edit Secrets already have its key.</summary>
    [Fact]
    public async Task The_authority_that_agents_trust_is_in_a_Secret_of_its_own_and_in_no_ConfigMap()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(ColoChart.Newest);
        manifests.ShouldNotContain(m => m.Kind == "ConfigMap");
        JsonArray volumes = manifests.Single(m => m.IsAgent).Spec["template"]!["spec"]!["volumes"]!.AsArray();
        volumes.Where(v => v!["secret"] is not null).Select(v => (string)v!["secret"]!["secretName"]!).ShouldBe(["colo-operator-trust"]);
    }

    [Fact]
    public async Task Node_certificates_are_mounted_from_the_host_and_required()
    {
        IReadOnlyList<Manifest> manifests = await ColoChart.TemplateAsync(ColoChart.Newest, "--set", "tls.agentHostPath=/etc/pki/colo");
        Manifest daemonSet = manifests.Single(m => m.IsAgent);
        daemonSet.Spec["template"]!["spec"]!["volumes"]!.AsArray().Single(v => (string)v!["name"]! == "tls")!["hostPath"]!
            .ToJsonString().ShouldBe("""{"path":"/etc/pki/colo","type":"Directory"}""");
        daemonSet.Arguments.ShouldContain("--tls-node-names-required=true");
        manifests.Single(m => m.Kind == "Deployment").Arguments.ShouldContain("--tls-node-names-required=true");
    }

    [Fact]
    public async Task An_alert_that_is_switched_off_is_left_out()
    {
        Manifest rule = (await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", "monitoring.prometheusRule.enabled=true",
            "--set", "monitoring.prometheusRule.disabled={ColoCheckpointTooOld}"))
            .Single(m => m.Kind == "PrometheusRule");
        string[] alerts = [.. rule.Spec["groups"]!.AsArray().SelectMany(g => g!["rules"]!.AsArray()).Select(r => (string)r!["alert"]!)];
        alerts.Count(alert => alert is not null).ShouldBe(32);
        alerts.ShouldNotContain("ColoCheckpointTooOld");
    }
}
