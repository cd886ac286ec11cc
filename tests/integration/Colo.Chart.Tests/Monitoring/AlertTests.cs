using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Chart.Tests.Render;
using Colo.Testing;
using Colo.Testing.Local;
using YamlDotNet.RepresentationModel;

namespace Colo.Chart.Tests.Monitoring;

/// <summary>The alerts, by the real promtool.</summary>
public sealed partial class AlertTests
{
    private static readonly string UnitTests = Path.Combine(
        Built.Repository, "tests", "integration", "Colo.Chart.Tests", "Monitoring", "colo-alerts.test.yaml");

    private static readonly string StandbyTests = Path.Combine(Path.GetDirectoryName(UnitTests)!, "colo-standby-alerts.test.yaml");

    private static readonly string[] Named =
    [
        "ColoVolumeNotProtected", "ColoVolumeSuspended", "ColoVolumeStale", "ColoCheckpointTooOld", "ColoBufferNearlyFull",
        "ColoResyncWithoutProgress", "ColoReplicationError", "ColoCopiesDiffered", "ColoAgentDown", "ColoFailoverFailed",
        "ColoVmDown", "ColoVmNotProtected", "ColoCertificateExpiresSoon", "ColoMountDead", "ColoPoolNearlyFull",
        "ColoBackupFailing", "ColoBackupLate", "ColoReconcileFailing", "ColoVmSharesNode", "ColoSiteShutDown",
        "ColoBackupPruneFailing", "ColoBackupDamaged", "ColoBackupCheckFailing", "ColoReplicationNetworkDown",
        "ColoVolumeDamaged", "ColoDiskFailing", "ColoVolumeLacksCopy",
        "ColoSiteSuperseded", "ColoStandbyBehind", "ColoStandbyNotReady", "ColoStandbyDrillFailed", "ColoStandbyUnproven",
    ];

    [Fact]
    public async Task Promtool_finds_nothing_wrong_with_the_rules() =>
        (await Tool.RunAsync("promtool", "check", "rules", "--lint=all", "--lint-fatal", ColoChart.RulesFile)).EnsureSuccess();

    [Fact]
    public Task Every_alert_fires_when_it_must_and_only_then() => Incident.RunAsync(UnitTests);

    [Fact]
    public Task Every_alert_of_a_standby_fires_when_it_must_and_only_then() => Incident.RunAsync(StandbyTests);

    [Fact]
    public async Task No_alert_is_untested()
    {
        JsonNode[] files = [await ReadAsync(UnitTests), await ReadAsync(StandbyTests)];
        string[] tests = [.. files.SelectMany(file => file["tests"]!.AsArray()).Select(t => (string)t!["name"]!)];
        string[] alerts = [.. (await AlertsAsync()).Select(r => (string)r["alert"]!)];
        alerts.ShouldBeSubsetOf([.. Named, "ColoOperatorDown"]);
        Named.ShouldBeSubsetOf(alerts);
        foreach (string alert in alerts)
        {
            tests.Count(t => t.StartsWith(alert + " fires", StringComparison.Ordinal)).ShouldBeGreaterThan(0, alert);
            tests.Count(t => t.StartsWith(alert + " does not fire", StringComparison.Ordinal)).ShouldBeGreaterThan(0, alert);
        }
    }

    [Fact]
    public async Task Every_alert_says_what_happened_what_it_means_and_what_to_do()
    {
        foreach (JsonNode rule in await AlertsAsync())
        {
            string alert = (string)rule["alert"]!;
            ((string?)rule["labels"]!["severity"]).ShouldBeOneOf(["warning", "critical"], alert);
            foreach (string part in new[] { "summary", "description", "runbook" })
            {
                string text = ((string?)rule["annotations"]![part]).ShouldNotBeNull($"{alert}: {part}");

                // A label that the expression drops would be printed as nothing.
                string expression = (string)rule["expr"]!;
                foreach (string label in LabelInText().Matches(text).Select(m => m.Groups["label"].Value)
                    .Where(_ => GroupedBy().IsMatch(expression)))
                {
                    GroupedBy().Matches(expression).SelectMany(m => m.Groups["labels"].Value.Split(", ")).ShouldContain(label, alert);
                }
            }
        }
    }

    /// <summary>The value is absent after `helm upgrade --reuse-values`.</summary>
    [Theory]
    [InlineData("null", "http://localhost:4173")]
    [InlineData("https://example.com/colo/", "https://example.com/colo")]
    public async Task Every_alert_links_to_its_runbook(string value, string site)
    {
        JsonNode rules = await Incident.RenderAsync($"docsUrl={value}");
        string overview = await File.ReadAllTextAsync(Path.Combine(Built.Repository, "docs", "monitoring.md"));
        foreach (string alert in (await AlertsAsync()).Select(rule => (string)rule["alert"]!))
        {
            JsonNode rendered = rules["groups"]![0]!["rules"]!.AsArray().Single(rule => (string?)rule!["alert"] == alert)!;
            ((string?)rendered["annotations"]!["runbook_url"]).ShouldBe($"{site}/runbooks/{alert}.html");
            File.Exists(Path.Combine(Built.Repository, "docs", "runbooks", $"{alert}.md")).ShouldBeTrue(alert);
            overview.ShouldContain($"(runbooks/{alert}.md)");
        }
    }

    [Fact]
    public async Task The_schema_lets_each_alert_be_switched_off()
    {
        JsonNode schema = JsonNode.Parse(await File.ReadAllTextAsync(Path.Combine(ColoChart.Folder, "values.schema.json")))!;
        JsonNode names =
            schema["properties"]!["monitoring"]!["properties"]!["prometheusRule"]!["properties"]!["disabled"]!["items"]!["enum"]!;
        names.AsArray().Select(n => (string)n!).Order(StringComparer.Ordinal)
            .ShouldBe((await AlertsAsync()).Select(r => (string)r["alert"]!).Order(StringComparer.Ordinal));
    }

    [Fact]
    public async Task The_pod_of_a_backup_target_is_scraped_with_its_name()
    {
        IReadOnlyList<Manifest> all = await ColoChart.TemplateAsync(
            ColoChart.Newest, "--set", $"tls.mode=none,monitoring.podMonitor.enabled=true,{BackupTargetTests.Offsite}");
        Manifest target = all.Single(m => m.Kind == "Deployment" && (string?)m.Container["name"] == "backup");
        JsonObject labels = target.Spec["template"]!["metadata"]!["labels"]!.AsObject();

        JsonNode endpoint = all.Single(m => m.Kind == "PodMonitor"
            && m.Spec["selector"]!["matchLabels"]!.AsObject().All(label => JsonNode.DeepEquals(label.Value, labels[label.Key])))
            .Spec["podMetricsEndpoints"]![0]!;

        JsonNode port = target.Container["ports"]!.AsArray().Single(p => JsonNode.DeepEquals(p!["name"], endpoint["port"]))!;
        target.Arguments.ShouldContain($"--metrics-listen=0.0.0.0:{port["containerPort"]}");
        string key = labels.Single(label => $"{label.Value}" == "offsite").Key;
        ((string?)endpoint["relabelings"]!.AsArray().Single(r => (string?)r!["targetLabel"] == "target")!["sourceLabels"]![0])
            .ShouldBe("__meta_kubernetes_pod_label_" + string.Concat(key.Select(c => char.IsAsciiLetterOrDigit(c) ? c : '_')));
    }

    internal static async Task<JsonNode[]> RulesAsync() =>
        [.. (await ReadAsync(ColoChart.RulesFile))["groups"]!.AsArray().SelectMany(g => g!["rules"]!.AsArray()).Select(r => r!)];

    private static async Task<IEnumerable<JsonNode>> AlertsAsync() => (await RulesAsync()).Where(rule => rule["alert"] is not null);

    private static async Task<JsonNode> ReadAsync(string path)
    {
        YamlStream stream = new();
        stream.Load(new StringReader(await File.ReadAllTextAsync(path)));
        return Manifest.ToJson(stream.Documents[0].RootNode)!;
    }

    [GeneratedRegex(@"\$labels\.(?<label>\w+)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex LabelInText();

    [GeneratedRegex(@"(\bby|\* on|group_left) \((?<labels>[^)]*)\)", RegexOptions.ExplicitCapture, 1000)]
    private static partial Regex GroupedBy();
}
