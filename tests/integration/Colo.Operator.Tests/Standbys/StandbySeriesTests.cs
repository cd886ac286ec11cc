using System.Text;
using Colo.Contracts;
using Colo.Operator.Standbys;
using Prometheus;

namespace Colo.Operator.Tests.Standbys;

public sealed class StandbySeriesTests
{
    private static readonly DateTimeOffset Now = DateTimeOffset.FromUnixTimeSeconds(9000);

    private readonly CollectorRegistry registry = Metrics.NewCustomRegistry();

    [Fact]
    public async Task Followed_workloads_have_series_until_their_promotion_or_the_deletion_of_the_Standby()
    {
        StandbySeries series = new(registry);
        StandbyWorkload erp = new() { Namespace = "a", Name = "erp", Phase = WorkloadPhase.Following, AppliedTime = Now.AddSeconds(-1000) };
        StandbyWorkload db = new() { Namespace = "a", Kind = WorkloadKind.Claim, Name = "db", Phase = WorkloadPhase.Blocked };

        series.Show([StandbyOf(erp with { HandedOver = true }, db)], Now);
        (await SamplesAsync()).ShouldBe(
            [
                "ready 1", "max_age_seconds 93600", "applied_timestamp_seconds a/vm/erp 8000", "proven_timestamp_seconds a/vm/erp 5000",
                "handed_over a/vm/erp 1", "handed_over a/pvc/db 0", "blocked a/vm/erp 0", "blocked a/pvc/db 1",
                "drill_failed a/vm/erp 1", "drill_failed a/pvc/db 0",
            ],
            ignoreOrder: true);

        series.Show([StandbyOf(erp with { Phase = WorkloadPhase.Active })], Now);
        (await SamplesAsync()).ShouldBe(["ready 1", "max_age_seconds 93600"], ignoreOrder: true);

        series.Show([], Now);
        (await SamplesAsync()).ShouldBeEmpty();
    }

    [Fact]
    public async Task An_outdated_status_is_not_ready_and_a_state_of_the_future_is_not_fresh()
    {
        Standby standby = StandbyOf(new StandbyWorkload { Namespace = "a", Name = "erp", AppliedTime = Now.AddDays(1) });

        new StandbySeries(registry).Show([standby with { Metadata = standby.Metadata with { Generation = 2 } }], Now);

        ((string[])["ready 0", "applied_timestamp_seconds a/vm/erp 0"]).ShouldBeSubsetOf(await SamplesAsync());
    }

    private static Standby StandbyOf(params StandbyWorkload[] workloads) => new()
    {
        Metadata = new() { Namespace = "colo", Name = "dr", Generation = 1 },
        Spec = new() { Target = "offsite" },
        Status = new()
        {
            ObservedGeneration = 1,
            Workloads = workloads,
            Conditions = [new() { Type = ConditionType.Ready, Status = "True", Reason = "Following" }],
            Drill = new() { Results = [new() { Workload = "a/vm/erp", Reason = "NoBoot", ProvenTime = Now.AddSeconds(-4000) }] },
        },
    };

    /// <summary>Each is the end of the metric's name, the workload if it has one, and the value.</summary>
    private async Task<string[]> SamplesAsync()
    {
        using MemoryStream text = new();
        await registry.CollectAndExportAsTextAsync(text, TestContext.Current.CancellationToken);
        return
        [
            .. Encoding.UTF8.GetString(text.ToArray()).Split('\n').Where(line => line.StartsWith("colo_standby_", StringComparison.Ordinal))
                .Select(line => line["colo_standby_".Length..].Replace("{namespace=\"colo\",standby=\"dr\"", "", StringComparison.Ordinal)
                    .Replace(",workload=\"", " ", StringComparison.Ordinal).Replace("\"", "", StringComparison.Ordinal)
                    .Replace("}", "", StringComparison.Ordinal)),
        ];
    }
}
