using System.Globalization;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>Paths and names of the test cluster, as set by eng/e2e.sh.</summary>
internal static class ClusterSettings
{
    public static string State { get; } = Environment.GetEnvironmentVariable("COLO_STATE")
        ?? throw new InvalidOperationException("COLO_STATE is not set: this program is run by eng/e2e.sh, inside the cluster's network");

    public static string Kubeconfig => Path.Combine(State, "admin.kubeconfig");

    /// <summary>True if each node runs an etcd member and an API server.</summary>
    public static bool IsStacked { get; } = File.Exists(Path.Combine(State, "stacked"));

    /// <summary>The name of the node that is an emulated machine, if any.</summary>
    public static string? Machine { get; } = Environment.GetEnvironmentVariable("COLO_MACHINE");

    /// <summary>The factor for timeouts.</summary>
    public static int Patience { get; } =
        int.Parse(Environment.GetEnvironmentVariable("COLO_PATIENCE") ?? "1", CultureInfo.InvariantCulture);

    /// <summary>Directory for measurements and for the diagnostics of failed scenarios.</summary>
    public static string Results { get; } = Environment.GetEnvironmentVariable("COLO_RESULTS") ?? Path.GetDirectoryName(State)!;

    public static string Namespace => "colo-system";

    public static string Release => "colo-operator";

    public static string AgentSet => $"daemonset/{Release}-agent";

    public static string Chart =>
        Environment.GetEnvironmentVariable("COLO_CHART") ?? Path.Combine(Built.Repository, "charts", "colo-operator");

    public static string Plugin => Environment.GetEnvironmentVariable("COLO_PLUGIN") ?? Built.Program("Colo.Cli", "coloctl");

    /// <summary>The path of a program that eng/e2e.sh has installed with eng/conda-tool.sh.</summary>
    public static async Task<string> ToolAsync(string name) =>
        (await Tool.RunAsync(Path.Combine(Built.Repository, "eng", "conda-tool.sh"), name)).EnsureSuccess().Trim();

    public static async Task<string> ScriptAsync(string name, params string[] arguments) =>
        (await Tool.RunAsync(Path.Combine(Built.Repository, "tests", "cluster", name), arguments, Patience * Tool.DefaultTimeout))
            .EnsureSuccess();
}
