using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>Watches the cluster with the chart's rules and the configuration of docs/monitoring.md, and follows a runbook.</summary>
internal sealed partial class OnCall(RunningPrometheus prometheus) : IAsyncDisposable
{
    private static readonly string Targets = Path.Combine(ClusterSettings.State, "prometheus-targets.json");

    private Dictionary<string, string> labels = [];

    public RunningPrometheus Prometheus => prometheus;

    /// <param name="speed">Divides all durations of the rules.</param>
    public static async Task<OnCall> StartAsync(int speed = 20, int pools = 3)
    {
        string manifest = await KubeCluster.RunAsync(
            "helm", "template", ClusterSettings.Release, ClusterSettings.Chart, "--show-only", "templates/prometheusrule.yaml",
            "--set", "monitoring.prometheusRule.enabled=true,tls.mode=none");
        string rules = Duration().Replace(manifest.Split("\nspec:\n")[1], match => Divide(match, speed));
        string[] page = await File.ReadAllLinesAsync(Path.Combine(Built.Repository, "docs", "monitoring.md"));
        string configuration = string.Join('\n', page.SkipWhile(l => l != "rule_files: [colo-alerts.yaml]").TakeWhile(l => l != "```"))
            .Replace("scrape_interval: 30s", "scrape_interval: 1s", StringComparison.Ordinal)
            .Replace("kubernetes_sd_configs", "file_sd_configs", StringComparison.Ordinal)
            .Replace("role: pod, namespaces: {names: [colo-system]}", $"files: ['{Targets}']", StringComparison.Ordinal);
        await DiscoverAsync();
        OnCall onCall = new(await RunningPrometheus.StartAsync(configuration, rules));
        try
        {
            await onCall.WaitForDataAsync($"count(colo_pool_healthy) == {pools} and sum(leader_election_master_status) == 1");
            await onCall.WaitForDataAsync("""absent(ALERTS{alertname=~"ColoOperatorDown|ColoAgentDown"})""");
            onCall.Started = DateTimeOffset.UtcNow;
            return onCall;
        }
        catch
        {
            await onCall.DisposeAsync();
            throw;
        }
    }

    /// <summary>Service discovery takes five seconds at any speed, so earlier alerts do not count.</summary>
    private DateTimeOffset Started { get; set; }

    public Task WaitForDataAsync(string query) =>
        Poll.UntilAsync(query, async () => await prometheus.QueryAsync(query) is null ? "no data" : null);

    /// <summary>Waits until each query in that part of the dashboards has had a value.</summary>
    public async Task WaitForGraphsAsync(DashboardPart part)
    {
        HashSet<string> empty = [.. Dashboards.Files.SelectMany(Dashboards.Queries).Where(q => PartOf(q) == part)];
        empty.ShouldNotBeEmpty();
        await Poll.UntilAsync("every query has data", async () =>
        {
            foreach (string query in empty.ToArray())
            {
                // The comparison drops NaN, which a graph does not show either.
                if (await prometheus.QueryAsync($"last_over_time((({query}) >= 0)[15m:1s])") is not null)
                {
                    empty.Remove(query);
                }
            }

            return empty.Count == 0 ? null : string.Join('\n', empty);
        });

        static DashboardPart PartOf(string query) =>
            query.Contains("_snapshot", StringComparison.Ordinal) || query.Contains("colo_backup_", StringComparison.Ordinal)
                ? DashboardPart.Snapshots
            : query.Contains("colo_standby_", StringComparison.Ordinal) ? DashboardPart.Standbys
            : query.Contains("colo_replication_network_", StringComparison.Ordinal) ? DashboardPart.ReplicationNetwork
            : DashboardPart.VolumesAndVms;
    }

    /// <summary>Waits until this alert fires and no other is pending. Returns the output of the runbook's first commands.</summary>
    /// <param name="subject">Text that the summary must contain.</param>
    public async Task<string> CheckAsync(string name, string subject)
    {
        JsonArray alerts = [];
        await Poll.UntilAsync($"only {name} fires", async () =>
        {
            alerts = (await prometheus.GetAsync("alerts"))["alerts"]!.AsArray();
            string[] states = [.. alerts.Select(alert => $"{alert!["labels"]!["alertname"]} {alert["state"]}")];
            return OfOneCause(states) is [var only] && only == $"{name} firing" ? null : string.Join(", ", states);
        });
        labels = alerts[0]!["labels"]!.AsObject().ToDictionary(label => label.Key, label => (string)label.Value!, StringComparer.Ordinal);
        string summary = (string)alerts[0]!["annotations"]!["summary"]!;
        summary.ShouldContain(subject);
        Measurements.Add(summary);
        return await RunAsync("Check", []);
    }

    /// <summary>Waits until this alert fires with this text in its summary. Others may fire too.</summary>
    public Task WaitForAlertAsync(string name, string text) => Poll.UntilAsync($"{name} says '{text}'", async () =>
    {
        string[] summaries =
        [
            .. (await prometheus.GetAsync("alerts"))["alerts"]!.AsArray()
                .Where(alert => (string?)alert!["labels"]!["alertname"] == name && (string?)alert["state"] == "firing")
                .Select(alert => (string)alert!["annotations"]!["summary"]!),
        ];
        if (Array.Find(summaries, summary => summary.Contains(text, StringComparison.Ordinal)) is not { } found)
        {
            return string.Join('\n', summaries);
        }

        Measurements.Add(found);
        return null;
    });

    /// <summary>Runs the runbook's remedy, and waits until the alert ends. Fails if any other alert has fired.</summary>
    public async Task RemedyAsync(params string[] variables)
    {
        await RunAsync("Remedy", variables);
        await Poll.UntilAsync("no alert is left", async () =>
        {
            string[] left = await prometheus.AlertsAsync();
            if (left.Contains("ColoOperatorDown", StringComparer.Ordinal))
            {
                // Unlike an agent, a new operator has a new address.
                await DiscoverAsync();
            }

            return left is [] ? null : string.Join(", ", left);
        });
        int seconds = (int)(DateTimeOffset.UtcNow - Started).TotalSeconds;
        JsonArray fired = await prometheus.SeriesAsync(
            string.Create(CultureInfo.InvariantCulture, $$"""max_over_time(ALERTS{alertstate="firing"}[{{seconds}}s])"""));
        OfOneCause([.. fired.Select(series => (string)series!["metric"]!["alertname"]!)]).ShouldBe([labels["alertname"]]);
    }

    public ValueTask DisposeAsync() => prometheus.DisposeAsync();

    /// <summary>ColoReplicationError fires for a pool, and for each volume with errors.</summary>
    private static string[] OfOneCause(string[] alerts) =>
        Array.TrueForAll(alerts, alert => alert.StartsWith("ColoReplicationError", StringComparison.Ordinal))
            ? [.. alerts.Distinct(StringComparer.Ordinal)]
            : alerts;

    private async Task<string> RunAsync(string heading, string[] variables)
    {
        PageSections runbook = new(
            $"../runbooks/{labels["alertname"]}.md", [.. labels.Select(l => $"{l.Key.ToUpperInvariant()}={l.Value}"), .. variables]);
        string output = await runbook.RunAsync(heading);
        TestContext.Current.TestOutputHelper?.WriteLine(output);
        return output;
    }

    /// <summary>Debian builds Prometheus without discovery for Kubernetes, so a file gives it the same targets and labels.</summary>
    private static async Task DiscoverAsync()
    {
        var targets =
            from pod in JsonNode.Parse(await KubeCluster.RunAsync("kubectl", "get", "pods", "-o", "json"))!["items"]!.AsArray()
            where pod["status"]!["podIP"] is not null
            from container in pod["spec"]!["containers"]!.AsArray()
            from port in container["ports"]?.AsArray() ?? []
            select new
            {
                targets = new[] { $"{pod["status"]!["podIP"]}:{port["containerPort"]}" },
                labels = new JsonObject
                {
                    ["__meta_kubernetes_pod_container_name"] = (string?)container["name"],
                    ["__meta_kubernetes_pod_container_port_name"] = (string?)port["name"],
                    ["__meta_kubernetes_pod_node_name"] = (string?)pod["spec"]!["nodeName"],
                },
            };
        await File.WriteAllTextAsync(Targets + ".next", JsonSerializer.Serialize(targets));
        File.Move(Targets + ".next", Targets, overwrite: true);
    }

    private static string Divide(Match duration, int speed)
    {
        int count = int.Parse(duration.Groups["count"].Value, CultureInfo.InvariantCulture);
        (int factor, string unit) = duration.Groups["unit"].Value switch
        {
            "h" => (3_600_000, "ms"),
            "m" => (60_000, "ms"),
            "s" => (1000, "ms"),
            _ => (1, ""),
        };
        return string.Create(CultureInfo.InvariantCulture, $"{count * factor / speed}{unit}");
    }

    /// <summary>A duration with a unit, or the limit of an age in seconds.</summary>
    [GeneratedRegex(@"\b(?<count>\d+)(?<unit>[smh])\b|(?<=_age_seconds\) > )(?<count>\d+)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex Duration();
}
