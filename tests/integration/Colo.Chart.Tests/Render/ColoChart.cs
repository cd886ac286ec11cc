using System.Collections.Concurrent;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Chart.Tests.Render;

/// <summary>The chart in this repository, and the real helm.</summary>
internal static class ColoChart
{
    public const string Release = "colo-operator";
    public const string Namespace = "colo-system";

    /// <summary>Helm's default Kubernetes version.</summary>
    public const string Newest = "1.35";

    /// <summary>Many tests render the same values.</summary>
    private static readonly ConcurrentDictionary<string, Lazy<Task<ToolResult>>> Renderings = new(StringComparer.Ordinal);

    public static string Folder { get; } = Path.Combine(Built.Repository, "charts", "colo-operator");

    public static string RulesFile { get; } = Path.Combine(Folder, "files", "rules", "colo-alerts.yaml");

    public static async Task<ToolResult> HelmAsync(params IReadOnlyList<string> arguments) =>
        await Tool.RunAsync(await KubePrograms.PathOfAsync("helm"), arguments);

    public static Task<ToolResult> TryTemplateAsync(string kubeVersion, params IReadOnlyList<string> arguments) =>
        Renderings.GetOrAdd(
            string.Join('\n', [kubeVersion, .. arguments]),
            new Lazy<Task<ToolResult>>(() =>
                HelmAsync(["template", Release, Folder, "--namespace", Namespace, "--kube-version", kubeVersion, .. arguments]))).Value;

    public static async Task<IReadOnlyList<Manifest>> TemplateAsync(string kubeVersion, params IReadOnlyList<string> arguments) =>
        Manifest.Parse((await TryTemplateAsync(kubeVersion, arguments)).EnsureSuccess());

    /// <summary>Everything that can be switched on.</summary>
    public static IReadOnlyList<string> Everything { get; } =
    [
        "--set", "tls.mode=certManager", "--set", "monitoring.podMonitor.enabled=true", "--set", "monitoring.prometheusRule.enabled=true",
        "--set", "monitoring.dashboards.enabled=true", "--set", "networkPolicy.enabled=true", "--set", "agent.guestTcp.enabled=true",
        "--set", "kubevirt.freeze=true", "--set-json", """operator.watchNamespaces=["a","b"]""",
        "--set", "vm.enabled=true", "--set", "cluster.criticalPodQuota=true,cluster.sccRole=true",
        "--set", BackupTargetTests.Offsite, "--set-json",
        """
        backup.targets.1={"bucket":"b-2","secret":"007","prefix":"a/b","endpoint":"https://s3.example.com:9000","region":"eu",
        "pathStyle":false,"caConfigMap":"ca","ambientCredentials":true,"serviceAccountName":"s3","extraArgs":["--max-uploads=4"]}
        """,
        "--set-json", """commonLabels={"team":"storage"}""",
        "--set-json", """commonAnnotations={"example.com/by":"helm"}""",
    ];
}
