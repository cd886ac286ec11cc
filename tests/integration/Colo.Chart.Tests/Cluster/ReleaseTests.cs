using System.Text.Json.Nodes;
using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Chart.Tests.Cluster;

/// <summary>Installs, upgrades and uninstalls a release on a real API server.</summary>
public sealed class ReleaseTests
{
    [Fact]
    public async Task An_upgrade_that_would_stop_workloads_is_refused_and_uninstalling_keeps_the_volumes()
    {
        InstalledChart cluster = new();
        await using InstalledChart owned = cluster;
        await cluster.InitializeAsync();

        ToolResult moved = await cluster.InstallAsync("upgrade", "--set", "agent.runDirectory=/run/elsewhere");
        moved.Error.ShouldContain("a change of agent.runDirectory ends the I/O of all pods");

        await cluster.Admin.ApplyAsync(
            """
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: precious, namespace: default}
            spec: {size: 1Gi}
            """);
        (await cluster.InstallAsync("upgrade", "--set", "agent.guestSocket.group=107")).EnsureSuccess();
        (await cluster.InstallAsync("upgrade", "--reset-values")).Error.ShouldContain("default/precious may need the group 107");
        (await cluster.InstallAsync("upgrade", "--set", "agent.guestSocket.group=0")).EnsureSuccess();

        await UseAsync(cluster, "the VM shop/erp");
        (await cluster.HelmAsync("uninstall", "colo-operator")).Error.ShouldContain("First stop the VM shop/erp,");
        (await cluster.Admin.OutputAsync("get", "daemonsets", "-n", ColoChart.Namespace, "-o", "name")).ShouldContain("agent");
        (await cluster.InstallAsync("upgrade", "--reuse-values")).EnsureSuccess();

        await UseAsync(cluster, user: "");
        (await cluster.HelmAsync("uninstall", "colo-operator")).EnsureSuccess();
        (await cluster.Admin.OutputAsync("get", "configmaps", "-n", ColoChart.Namespace, "-o", "name")).ShouldNotContain("uninstall");
        (await cluster.Admin.OutputAsync("get", "replicatedvolumes", "-n", "default", "-o", "name")).Trim()
            .ShouldBe("replicatedvolume.colo.dev/precious");
        (await cluster.Admin.OutputAsync("get", "clusterroles,clusterrolebindings", "-o", "name")).ShouldNotContain("colo-operator");

        // The CRD that is left does not hinder a new release.
        (await cluster.InstallAsync("install")).EnsureSuccess();

        await UseAsync(cluster, "the VM shop/erp");
        (await cluster.HelmAsync("uninstall", "colo-operator", "--no-hooks")).EnsureSuccess();
        (await cluster.Admin.OutputAsync("get", "daemonsets,secrets", "-n", ColoChart.Namespace, "-o", "name"))
            .Split('\n').ShouldNotContain(name => name.StartsWith("daemonset", StringComparison.Ordinal)
                || name.StartsWith("secret/sh.helm", StringComparison.Ordinal));
    }

    [Fact]
    public async Task Rendered_manifests_contain_no_hook() =>
        (await ColoChart.TryTemplateAsync(ColoChart.Newest)).EnsureSuccess().ShouldNotContain("helm.sh/hook");

    [Fact, Trait("Run", "rare")]
    public async Task An_upgrade_that_forgets_vm_enabled_is_refused_while_a_VM_exists()
    {
        await using InstalledChart cluster = new();
        await cluster.InitializeAsync();
        (await cluster.InstallAsync("upgrade", "--set", "vm.enabled=true,vm.accessApi=false")).EnsureSuccess();
        string sample = Path.Combine(Built.Repository, "config", "samples", "vm-cloud-image.yaml");
        await Eventually.TrueAsync(
            async () => (await cluster.Admin.RunAsync("apply", "-n", "default", "-f", sample)).ExitCode == 0, "the policy admits VMs");

        (await cluster.InstallAsync("upgrade", "--set", "operator.replicas=3")).Error.ShouldContain("needs vm.enabled");
        (await cluster.InstallAsync("upgrade", "--set", "operator.replicas=3", "--reset-then-reuse-values")).EnsureSuccess();

        await cluster.Admin.OutputAsync("delete", "pvm", "--all", "-n", "default");
        (await cluster.InstallAsync("upgrade", "--set", "operator.replicas=3")).EnsureSuccess();
    }

    [Fact]
    public async Task The_notes_say_what_to_do_next_and_what_to_beware_of()
    {
        ToolResult install = await ColoChart.HelmAsync(
            "install", "colo-operator", ColoChart.Folder, "--dry-run=client", "--namespace", "storage",
            "--set", "admissionPolicy.enabled=false",
            "--set", "tls.mode=none", "--set", "agent.guestTcp.enabled=true", "--set", "operator.replicas=1");
        string notes = install.EnsureSuccess();
        notes.ShouldContain("kubectl -n storage rollout status deployment/colo-operator");
        notes.ShouldContain("kubectl wait --for=condition=Protected replicatedvolume/db-disk");
        notes.ShouldContain("WARNING: tls.mode is none");
        notes.ShouldContain("WARNING: agent.guestTcp is enabled");
        notes.ShouldContain("WARNING: admissionPolicy.enabled is false");
        notes.ShouldContain("with one replica of the operator");
    }

    /// <summary>Reports as the operator does, and waits until the policy has seen that.</summary>
    private static async Task UseAsync(InstalledChart cluster, string user)
    {
        await cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ColoNode
            metadata: {name: a, namespace: {{ColoChart.Namespace}}}
            status: {inUse: [{{user}}]}
            """);
        const string Probe = """{"metadata": {"name": "probe", "labels": {"name": "colo-operator", "status": "uninstalling"}}}""";
        await Eventually.TrueAsync(
            async () => (await cluster.Server.SendAsync(
                HttpMethod.Post, $"/api/v1/namespaces/{ColoChart.Namespace}/configmaps?dryRun=All", JsonNode.Parse(Probe)))
                .IsSuccess == (user.Length == 0),
            "the policy follows the ColoNode");
    }
}
