using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.KubectlTests.Doctor;

[Trait("Run", "rare")]
public sealed class DamageCheckTests(KubeApiServerFixture kube) : IClassFixture<KubeApiServerFixture>
{
    [Fact]
    public async Task A_volume_whose_reads_fail_is_a_problem_and_one_damaged_copy_is_a_warning()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        await AddAsync("a", "True", ConditionReason.NoGoodCopy);
        await AddAsync("b", "True", ConditionReason.OneCopyDamaged);
        await AddAsync("c", "False", ConditionReason.NoKnownDamage);

        (await chart.DiagnoseAsync()).Findings.Where(f => f.Check == "data").Select(f => (f.Result, f.Message)).ShouldBe(
        [
            (CheckResult.Problem, "In the volume default/a, the cause."),
            (CheckResult.Warning, "In the volume default/b, the cause."),
        ]);
    }

    private async Task AddAsync(string name, string status, string reason)
    {
        await kube.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: {{name}}, namespace: default}
            spec: {size: 16Mi}
            """);
        await kube.Admin.OutputAsync(
            "patch", "replicatedvolumes.colo.dev", name, "-n", "default", "--type=merge", "--subresource=status", "-p",
            $"status: {{conditions: [{{type: DataDamaged, status: '{status}', reason: {reason}, message: the cause}}] }}");
    }
}
