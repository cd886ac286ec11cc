using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Chart.Tests.Cluster;

/// <summary>A real kube-apiserver accepts the rendered manifests. Server-side apply is used because it rejects unknown fields.</summary>
public sealed class AcceptedTests(InstalledChart cluster)
{
    private const string Version = ColoChart.Newest;

    [Fact]
    public async Task The_defaults_are_accepted() =>
        await DryRunAsync((await ColoChart.TryTemplateAsync(Version)).EnsureSuccess());

    [Fact]
    public async Task Everything_that_can_be_switched_on_is_accepted() =>
        await DryRunAsync((await ColoChart.TryTemplateAsync(Version, ColoChart.Everything)).EnsureSuccess());

    [Fact]
    public async Task Unusual_values_are_accepted() => await DryRunAsync((await ColoChart.TryTemplateAsync(
        Version,
        "--set", "fullnameOverride=" + new string('x', 60), "--set", "tls.mode=none",
        "--set", BackupTargetTests.Offsite.Replace("offsite", new string('t', 40), StringComparison.Ordinal),
        "--set", "operator.replicas=1", "--set", "csi.controllers=sidecars",
        "--set", "podDisruptionBudget.maxUnavailable=50%", "--set", "imagePullSecrets[0].name=pull", "--set", "priorityClassName=high",
        "--set-json", """agent.tolerations=[{"key":"a","operator":"Equal","value":"b","effect":"NoSchedule"}]""",
        "--set-json", """agent.securityContext={"seLinuxOptions":{"type":"spc_t"}}""")).EnsureSuccess());

    [Fact]
    public async Task Config_for_kubectl_is_accepted()
    {
        // In the chart's namespace, these workloads would be merged with those of Helm, which mount other certificates.
        await DryRunAsync(
            (await Kustomize.BuildAsync("base")).EnsureSuccess().Replace(ColoChart.Namespace, "default", StringComparison.Ordinal));
        await DryRunAsync((await Kustomize.BuildAsync("lost-nodes")).EnsureSuccess());
        await DryRunAsync((await Kustomize.BuildAsync("admission")).EnsureSuccess());
        await DryRunAsync((await Kustomize.BuildAsync("certmanager")).EnsureSuccess());
        await DryRunAsync((await Kustomize.BuildAsync("monitoring")).EnsureSuccess());
    }

    [Fact]
    public async Task The_secrets_that_the_script_makes_are_accepted_and_renewed_under_the_same_authority()
    {
        using TempDirectory folder = new();
        string script = Path.Combine(Built.Repository, "config", "tls", "make-secrets.sh");
        string first = (await Tool.RunAsync(script, folder.File("ca"))).EnsureSuccess();
        await DryRunAsync(first);
        string second = (await Tool.RunAsync(script, folder.File("ca"))).EnsureSuccess();
        foreach (string role in new[] { "operator", "agent" })
        {
            TlsSecret before = TlsSecret.Of(Manifest.Parse(first), role);
            TlsSecret after = TlsSecret.Of(Manifest.Parse(second), role);
            before.ShouldBeUsableAs($"colo-{role}");
            after.ShouldBeUsableAs($"colo-{role}");
            after.AuthorityPem.ShouldBe(before.AuthorityPem);
            after.Thumbprint.ShouldNotBe(before.Thumbprint);
        }
    }

    [Theory]
    [InlineData("volume.yaml")]
    [InlineData("claim.yaml")]
    [InlineData("postgres.yaml")]
    public async Task The_samples_are_accepted(string sample) =>
        (await cluster.Admin.RunAsync(
            "apply", "--dry-run=server", "-n", "default", "-f", Path.Combine(Built.Repository, "config", "samples", sample)))
            .EnsureSuccess();

    [Fact]
    public async Task Without_vm_enabled_a_valid_VM_is_refused_with_the_reason()
    {
        string sample = Path.Combine(Built.Repository, "config", "samples", "vm.yaml");
        await Eventually.TrueAsync(
            async () => (await cluster.Admin.RunAsync("apply", "--dry-run=server", "-n", "default", "-f", sample)).Error
                .Contains("turn them on with the chart's value vm.enabled", StringComparison.Ordinal),
            "the policy refuses the VM");
    }

    [Fact]
    public async Task An_object_with_a_field_that_does_not_exist_would_be_noticed()
    {
        string wrong = (await ColoChart.TryTemplateAsync(Version)).EnsureSuccess()
            .Replace("  replicas: 2", "  replicas: 2\n  replica: 2", StringComparison.Ordinal);
        (await TryDryRunAsync(wrong)).Error.ShouldContain(".spec.replica: field not declared in schema");
    }

    private async Task DryRunAsync(string manifests) => (await TryDryRunAsync(manifests)).EnsureSuccess();

    private Task<ToolResult> TryDryRunAsync(string manifests) =>
        cluster.Admin.RunWithInputAsync(manifests, "apply", "--server-side", "--force-conflicts", "--dry-run=server", "-f", "-");
}
