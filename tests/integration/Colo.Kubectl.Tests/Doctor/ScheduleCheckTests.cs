using Colo.Contracts;
using Colo.Testing.Kube;

namespace Colo.KubectlTests.Doctor;

[Trait("Run", "rare")]
public sealed class ScheduleCheckTests(KubeApiServerFixture kube) : IClassFixture<KubeApiServerFixture>
{
    [Fact]
    public async Task A_schedule_that_cannot_run_is_a_problem_and_one_that_fails_is_a_warning()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        await AddAsync("fine", "True", "Scheduled");
        await AddAsync("paused", "False", "Suspended", spec: "suspend: true");
        await AddAsync("early", "False", "NoClaims");
        (await FindingsAsync()).Select(finding => (finding.Result, finding.Message)).ShouldBe([(CheckResult.Ok, "2 running, 1 suspended")]);

        await AddAsync("broken", "False", "SnapshotApiMissing");
        await AddAsync("empty", "False", "NoClaims", spec: "selector: {matchLabels: {app: typo}}");

        (await FindingsAsync()).Select(finding => (finding.Result, finding.Message)).ShouldBe(
        [
            (CheckResult.Problem, "The schedule default/broken cannot run. The cause."),
            (CheckResult.Warning, "The schedule default/empty reports NoClaims. The cause."),
        ]);

        async Task<IEnumerable<Finding>> FindingsAsync() => (await chart.DiagnoseAsync()).Findings.Where(f => f.Check == "schedules");
    }

    private async Task AddAsync(string name, string status, string reason, string spec = "suspend: false")
    {
        await kube.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: SnapshotSchedule
            metadata: {name: {{name}}, namespace: default}
            spec: {cron: "@daily", keep: {last: 1}, {{spec}} }
            """);
        await kube.Admin.OutputAsync(
            "patch", "snapshotschedule", name, "-n", "default", "--type=merge", "--subresource=status", "-p",
            $$"""
            {"status": {"conditions": [{"type": "Ready", "status": "{{status}}", "reason": "{{reason}}", "message": "The cause."}]} }
            """);
    }
}
