using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.KubectlTests.Doctor;

[Trait("Run", "rare")]
public sealed class BackupsCheckTests(KubeApiServerFixture kube) : IClassFixture<KubeApiServerFixture>
{
    [Fact]
    public async Task A_damaged_backup_is_a_problem_and_failures_with_one_cause_are_one_warning()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        (await FindingsAsync()).ShouldBeEmpty();
        await AddAsync("fine", "percent: 100");
        (await FindingsAsync()).ShouldHaveSingleItem().Result.ShouldBe(CheckResult.Ok);

        await AddAsync("a", "damage: {reason: NoSuchBackup, message: The cause.}");
        await AddAsync("b", "reason: WrongPassword, message: The cause.");
        await AddAsync("c", "reason: WrongPassword, message: The cause.");
        await AddAsync("d", "check: {reason: DamagedRepository, message: The cause.}");

        (await FindingsAsync()).Select(finding => (finding.Result, finding.Message)).ShouldBe(
        [
            (CheckResult.Problem, "The backup of default/a in offsite is damaged (NoSuchBackup). The cause."),
            (CheckResult.Warning, "The backup of default/b in offsite fails (WrongPassword), like 1 more. The cause."),
            (CheckResult.Warning, "The backup of default/d in offsite has failed its check (DamagedRepository). The cause."),
        ]);

        async Task<IEnumerable<Finding>> FindingsAsync() => (await chart.DiagnoseAsync()).Findings.Where(f => f.Check == "backups");
    }

    private async Task AddAsync(string name, string backup)
    {
        await kube.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolumeSnapshot
            metadata: {name: {{name}}, namespace: default}
            spec: {volume: data, backupTarget: offsite}
            """);
        await kube.Admin.OutputAsync(
            "patch", "replicatedvolumesnapshots.colo.dev", name, "-n", "default", "--type=merge", "--subresource=status", "-p",
            $"status: {{backup: {{{backup}}} }}");
    }
}
