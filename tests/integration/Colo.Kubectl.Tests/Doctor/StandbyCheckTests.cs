using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.KubectlTests.Standbys;
using Colo.Testing.Kube;

namespace Colo.KubectlTests.Doctor;

[Trait("Run", "rare")]
public sealed class StandbyCheckTests(KubeApiServerFixture kube) : IClassFixture<KubeApiServerFixture>
{
    [Fact]
    public async Task A_Standby_that_is_not_ready_a_failed_drill_and_superseded_volumes_are_problems()
    {
        await using ChartInstallation chart = await ChartInstallation.StartAsync(kube);
        (await FindingsAsync()).ShouldBeEmpty();
        StandbySite site = new(kube.Server, chart.Cluster.Namespace);
        await site.CreateAsync("leases", "Lease", "colo-operator", "'spec': {'holderIdentity': 'one', 'leaseDurationSeconds': 600}");
        await site.RenewLeaseAsync(DateTimeOffset.UtcNow);
        await site.AddStandbyAsync("dr");
        StandbyWorkload erp = site.Workload("erp", WorkloadPhase.Following, TimeSpan.Zero);
        await site.ReportAsync(erp);
        (await FindingsAsync()).ShouldBe([(CheckResult.Ok, "dr is Ready")]);

        DrillStatus drill = new() { Results = [new() { Workload = erp.Id, Reason = "NoBoot", Message = "It hangs." }] };
        await site.ReportAsync(new StandbyStatus { Workloads = [erp], Drill = drill }, ready: "False");
        await new StandbySite(kube.Server, "default").AddStandbyAsync("stray");
        foreach ((string name, string status) in ((string, string)[])[("a", "True"), ("b", "True"), ("c", "Unknown"), ("d", "False")])
        {
            JsonObject condition = new() { ["type"] = "Superseded", ["status"] = status, ["reason"] = "Reason", ["message"] = "Why." };
            await ColoCluster.CreateVolumeAsync(kube.Server, "default", name, new() { ["conditions"] = new JsonArray(condition) });
        }

        (await FindingsAsync()).ShouldBe(
            [
                (CheckResult.Warning, $"The Standby default/stray is ignored by the operator in {site.Namespace}."),
                (CheckResult.Problem, "The Standby dr is not Ready: The summary."),
                (CheckResult.Problem, $"The drill of {erp.Id} has failed (NoBoot): It hangs."),
                (CheckResult.Problem, "The volume default/a is superseded by another site, like 1 more: Why."),
                (CheckResult.Problem, "The volume default/c may be superseded by another site: Why."),
            ],
            ignoreOrder: true);

        async Task<(CheckResult, string)[]> FindingsAsync() =>
            [.. (await chart.DiagnoseAsync()).Findings.Where(f => f.Check is "standby" or "superseded").Select(f => (f.Result, f.Message))];
    }
}
