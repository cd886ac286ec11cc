using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Chart.Tests.Cluster;

/// <summary>Upgrades from the last chart whose default was certificates that only Helm renewed.</summary>
[Trait("Run", "rare")]
public sealed class CertificateChangeoverTests
{
    private const string Release = "615fe893";
    private const string FormerSecret = "colo-operator-ca";
    private const string AuthoritySecret = "colo-operator-managed-ca";
    private const string TrustSecret = "colo-operator-trust";

    [Fact]
    public async Task Old_and_new_pods_protect_volumes_together_after_a_plain_upgrade_and_after_a_rollback()
    {
        using TempDirectory tree = new(), a = new(), b = new(), first = new(), second = new(), third = new();
        string former = await ReleasedChartAsync(tree);
        await using InstalledChart cluster = new() { FirstChart = former };
        await cluster.InitializeAsync();
        string authority = await cluster.SecretAsync(FormerSecret, "tls.crt");
        await cluster.Server.CreateAsync("/api/v1/nodes", "node-a", new() { ["kubernetes.io/hostname"] = "node-a" });
        await cluster.Server.CreateAsync("/api/v1/nodes", "node-b", new() { ["kubernetes.io/hostname"] = "node-b" });
        await using ShippedProgram oldOperator = await ShippedProgram.StartOperatorAsync(cluster, first.Path, former);
        await using ShippedProgram oldAgent = await ShippedProgram.StartAgentAsync(cluster, "node-a", a.Path, former);

        (await cluster.InstallAsync("upgrade")).EnsureSuccess();

        // No new operator runs yet, and an old pod can still mount its Secret.
        await using ShippedProgram newAgent = await ShippedProgram.StartAgentAsync(cluster, "node-b", b.Path);
        await ProtectAsync(cluster, "old-operator", oldOperator, oldAgent, newAgent);
        (await cluster.SecretAsync("colo-operator-authority", "ca.crt")).ShouldBe(authority);

        await EndAsync(cluster, oldOperator);
        await using ShippedProgram newOperator = await ShippedProgram.StartOperatorAsync(cluster, second.Path);
        await ProtectAsync(cluster, "new-operator", newOperator, oldAgent, newAgent);
        (await cluster.SecretAsync(AuthoritySecret, "tls.crt")).ShouldBe(authority);

        // Only the old agent still mounts a former Secret.
        (await cluster.InstallAsync("upgrade")).EnsureSuccess();
        (await cluster.SecretAsync(FormerSecret, "tls.key")).ShouldBeEmpty();
        (await cluster.SecretAsync("colo-operator-authority", "ca.crt")).ShouldBe(authority);
        (await cluster.SecretAsync(TrustSecret, "ca.crt")).ShouldBe(authority);

        (await cluster.HelmAsync("rollback", ColoChart.Release, "1")).EnsureSuccess();
        await EndAsync(cluster, newOperator);
        await using ShippedProgram returned = await ShippedProgram.StartOperatorAsync(cluster, third.Path, former);
        await ProtectAsync(cluster, "rolled-back", returned, oldAgent, newAgent);
    }

    [Theory]
    [InlineData("--server-side=true")]
    [InlineData("--server-side=false")]
    public async Task Reused_values_change_over_too_and_a_replaced_authority_does_not_return(string method)
    {
        using TempDirectory tree = new();
        await using InstalledChart cluster = new() { FirstChart = await ReleasedChartAsync(tree) };
        await cluster.InitializeAsync();
        string authority = await cluster.SecretAsync(FormerSecret, "tls.crt"), key = await cluster.SecretAsync(FormerSecret, "tls.key");
        await cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: v1
            kind: Pod
            metadata: {name: old-operator, namespace: {{ColoChart.Namespace}} }
            spec: {serviceAccountName: colo-operator, containers: [{name: operator, image: none}],
              volumes: [{name: authority, secret: {secretName: {{FormerSecret}} } }]}
            """);

        // The second upgrade comes before any operator has adopted the CA.
        for (int upgrade = 0; upgrade < 2; upgrade++)
        {
            (await cluster.InstallAsync("upgrade", "--reuse-values", method)).EnsureSuccess();
            (await cluster.SecretAsync(AuthoritySecret, "former.key")).ShouldBe(key);
            (await cluster.SecretAsync(TrustSecret, "ca.crt")).ShouldBe(authority);
        }

        (await cluster.Admin.OutputAsync("get", "deployment", ColoChart.Release, "-n", ColoChart.Namespace, "-o", "yaml"))
            .ShouldContain($"--authority-secret={AuthoritySecret}");

        await cluster.Admin.OutputAsync("delete", "secret", AuthoritySecret, TrustSecret, "-n", ColoChart.Namespace);
        (await cluster.InstallAsync("upgrade", "--reuse-values", method)).EnsureSuccess();
        (await cluster.SecretAsync(FormerSecret, "tls.key")).ShouldBe(key);
        (await cluster.SecretAsync(AuthoritySecret, "former.key")).ShouldBeEmpty();
        (await cluster.SecretAsync(TrustSecret, "ca.crt")).ShouldBeEmpty();
    }

    [Fact]
    public async Task The_upgrade_step_removes_a_value_that_no_longer_exists()
    {
        const string reuse = "--reset-then-reuse-values";
        using TempDirectory tree = new();
        string former = await ReleasedChartAsync(tree);
        await using InstalledChart cluster = new() { FirstChart = former };
        await cluster.InitializeAsync();
        (await cluster.HelmAsync("upgrade", ColoChart.Release, former, "--set", "agent.memoryBuffer.type=emptyDir")).EnsureSuccess();

        (await cluster.InstallAsync("upgrade", reuse)).ExitCode.ShouldNotBe(0);
        (await cluster.InstallAsync("upgrade", reuse, "--set", "agent.memoryBuffer.type=null")).EnsureSuccess();
    }

    private static async Task<string> ReleasedChartAsync(TempDirectory tree)
    {
        (await Tool.RunAsync("git", "-C", Built.Repository, "archive", "-o", tree.File("chart.tar"), Release, "charts")).EnsureSuccess();
        (await Tool.RunAsync("tar", "-xf", tree.File("chart.tar"), "-C", tree.Path)).EnsureSuccess();
        return tree.File("charts/colo-operator");
    }

    /// <summary>A new volume needs connections between all three programs.</summary>
    private static async Task ProtectAsync(InstalledChart cluster, string volume, params ShippedProgram[] programs)
    {
        await cluster.Admin.ApplyAsync(
            $"apiVersion: colo.dev/v1alpha1\nkind: ReplicatedVolume\nmetadata: {{name: {volume}, namespace: default}}\n"
            + "spec: {size: 32Mi}");
        ToolResult waited =
            await cluster.Admin.RunAsync("wait", "--for=condition=Protected", $"rvol/{volume}", "-n=default", "--timeout=100s");
        waited.ExitCode.ShouldBe(0, string.Concat(programs.Select(program => program.Log)));
    }

    /// <summary>Without its Lease, the next operator leads at once.</summary>
    private static async Task EndAsync(InstalledChart cluster, ShippedProgram leader)
    {
        await leader.DisposeAsync();
        await cluster.Admin.OutputAsync("delete", "lease", "colo-operator", "-n", ColoChart.Namespace, "--ignore-not-found");
    }
}
