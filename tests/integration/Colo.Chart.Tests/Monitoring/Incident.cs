using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Chart.Tests.Render;
using Colo.Testing;

namespace Colo.Chart.Tests.Monitoring;

/// <summary>
/// Builds a unit test for promtool. Each volume has its primary on node a, its secondary on node b, and a VM. All is healthy until a test
/// changes it. Times are minutes.
/// </summary>
internal sealed class Incident
{
    private const int End = 40;

    private const string Volume = """namespace="n",volume="v#" """;

    private readonly Dictionary<string, long?[]> series = new(StringComparer.Ordinal);
    private readonly int volumes;

    public Incident(int volumes = 2)
    {
        this.volumes = volumes;
        Add("""up{job="colo-operator"}""", 1);
        Add($$"""colo_volume_info{job="colo-operator",claim="shop/c#",{{Volume}}}""", 1);
        Add($$"""colo_volume_phase{job="colo-operator",phase="Faulted",{{Volume}}}""", null);
        Add($$"""colo_volume_phase{job="colo-operator",phase="Protected",{{Volume}}}""", 1);
        Add($$"""colo_volume_spec_replicas{job="colo-operator",{{Volume}}}""", 2);
        Add($$"""colo_volume_copies_in_sync{job="colo-operator",{{Volume}}}""", 2);
        Add($$"""colo_vm_volume{job="colo-operator",vm="m#",{{Volume}}}""", 1);
        Add("""colo_vm_ready{job="colo-operator",vm="m#",namespace="n"}""", 1);
        Add("""colo_vm_protected{job="colo-operator",vm="m#",namespace="n"}""", 1);
        foreach ((string node, string role) in new[] { ("a", "primary"), ("b", "secondary") })
        {
            string agent = Agent(node);
            Add($$"""colo_replica_reachable{job="colo-operator",node="{{node}}",pool="p",role="{{role}}",{{Volume}}}""", 1);
            Add($$"""up{{{agent}}}""", 1);
            Add($$"""colo_pool_healthy{{{agent}},pool="p"}""", 1);
            Add($$"""colo_pool_free_bytes{{{agent}},pool="p"}""", 50);
            Add($$"""colo_pool_total_bytes{{{agent}},pool="p"}""", 100);
            Add($$"""colo_volume_primary{{{agent}},{{Volume}}}""", node == "a" ? 1 : 0);
            Add($$"""colo_volume_in_sync{{{agent}},{{Volume}}}""", 1);
            Add($$"""colo_volume_connected{{{agent}},{{Volume}}}""", 1);
        }

        Add($$"""colo_resync_bytes_remaining{{{Agent("a")}},{{Volume}}}""", 0);
        Add($$"""colo_replication_errors_total{{{Agent("a")}},error="Forward",{{Volume}}}""", 0);
        Add($$"""colo_replication_errors_total{{{Agent("b")}},error="SecondaryDisk",{{Volume}}}""", 0);

        void Add(string name, long? value) => series[name] = [.. Enumerable.Repeat(value, End)];
    }

    public string? Disabled { get; init; }

    public static string Agent(string node) => $"job=\"colo-agent\",node=\"{node}\"";

    /// <param name="setting">An assignment below monitoring.prometheusRule.</param>
    public static async Task<JsonNode> RenderAsync(string setting) => (await ColoChart.TemplateAsync(
        ColoChart.Newest, "--show-only", "templates/prometheusrule.yaml",
        "--set", $"tls.mode=none,monitoring.prometheusRule.enabled=true,monitoring.prometheusRule.{setting}")).Single().Spec;

    /// <summary>Changes all series whose name and labels contain the text. Null removes them.</summary>
    public Incident Set(string text, Range minutes, long? value, long step = 0)
    {
        long?[][] matches = [.. series.Where(s => s.Key.Contains(text, StringComparison.Ordinal)).Select(s => s.Value)];
        matches.ShouldNotBeEmpty(text);
        (int start, int length) = minutes.GetOffsetAndLength(End);
        foreach (long?[] values in matches)
        {
            Enumerable.Range(0, length).Select(i => value + (i * step)).ToArray().CopyTo(values, start);
        }

        return this;
    }

    public Incident Unprotected(Range minutes) => Set("colo_volume_in_sync", minutes, 0).Set("colo_vm_protected", minutes, 0)
        .Set("Protected", minutes, null).Set("Forward", minutes.Start.., 1);

    public Incident Unserved(Range minutes) => Unprotected(minutes).Set("Faulted", minutes, 1).Set("colo_vm_ready", minutes, 0);

    public Incident Resync(Range minutes) => Set("colo_resync", minutes, 100, step: -1);

    /// <summary>The agent's pod is not in service discovery either.</summary>
    public Incident NodeGone(string node, Range minutes) =>
        Set(Agent(node), minutes, null).Set($"reachable{{job=\"colo-operator\",node=\"{node}\"", minutes, 0);

    /// <summary>Asserts how many alerts of each name have fired at any time.</summary>
    public async Task GivesAsync(params (string Alert, int Count)[] expected)
    {
        using TempDirectory folder = new();
        string rules = ColoChart.RulesFile;
        if (Disabled is not null)
        {
            rules = folder.File("rules.json");
            await File.WriteAllTextAsync(rules, (await RenderAsync($"disabled={{{Disabled}}}")).ToJsonString());
        }

        var check = new
        {
            expr = """count by (alertname) (max_over_time(ALERTS{alertstate="firing"}[1d]))""",
            eval_time = $"{Text(End)}m",
            exp_samples = expected.Select(e => new { labels = $"{{alertname=\"{e.Alert}\"}}", value = e.Count }),
        };
        var inputs = series.SelectMany(s => Enumerable.Range(0, volumes).Select(i => new
        {
            series = s.Key.Replace("#", Text(i), StringComparison.Ordinal),
            values = string.Join(' ', s.Value.Select(Text)),
        }));
        var test = new { interval = "1m", input_series = inputs.Distinct(), promql_expr_test = new[] { check } };
        await File.WriteAllTextAsync(
            folder.File("test.json"), JsonSerializer.Serialize(new { rule_files = new[] { rules }, tests = new[] { test } }));
        await RunAsync(folder.File("test.json"));
    }

    /// <summary>Runs a file of unit tests. The variables reduce the CPU time of promtool's garbage collector.</summary>
    public static async Task RunAsync(string file) =>
        (await Tool.RunAsync("env", ["GOGC=400", "GOMAXPROCS=1", "promtool", "test", "rules", file], TimeSpan.FromMinutes(5)))
        .EnsureSuccess();

    private static string Text(long? value) => value?.ToString(CultureInfo.InvariantCulture) ?? "stale";
}
