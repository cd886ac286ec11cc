using Colo.Stacked.Logs;
using Colo.Testing;

namespace Colo.Stacked.Cluster;

/// <summary>The agent or the operator of one node.</summary>
internal sealed class Pod(Node node, string kind, RunLog log)
{
    private const int MaxFailedStarts = 3;

    /// <summary>The timeout of the chart's probes.</summary>
    private static readonly HttpClient Probes = new() { Timeout = TimeSpan.FromSeconds(5) };

    private readonly NodeProcess process = new(node, kind, log);
    private PodTemplate? template;
    private IReadOnlyList<string> command = [];
    private int failedProbes;

    public string Name => process.Name;

    /// <summary>The container's root folder. It is short, because the path of a socket is limited.</summary>
    public string Root => Path.Combine(Sandbox.Directory, Name);

    public bool IsStarted => process.IsStarted;

    public int Restarts => process.Restarts;

    public async Task CreateAsync(PodTemplate from, Credentials credentials, params IReadOnlyList<string> wrapper) =>
        (template, command) = (from, [.. wrapper, .. await from.PrepareAsync(node, this, credentials)]);

    public Task MountSecretsAsync() => template!.MountSecretsAsync(node.Api, Root);

    public void Start()
    {
        failedProbes = 0;
        process.EnsureStarted(command);
    }

    public Task KillAsync() => process.KillAsync();

    public Task WaitForReadyAsync()
    {
        int limit = Restarts + MaxFailedStarts;
        return Eventually.TrueAsync(
            () => Restarts < limit ? ProbeAsync("readyz") : throw new InvalidOperationException($"{Name} exits again and again"),
            $"{Name} is ready");
    }

    public async Task CheckLivenessAsync()
    {
        failedProbes = !IsStarted || await ProbeAsync("healthz") ? 0 : failedProbes + 1;
        if (failedProbes >= template!.LivenessFailures)
        {
            log.Note($"{Name} failed its liveness probe");
            failedProbes = 0;
            process.Restart();
        }
    }

    /// <param name="sample">A whole line of the pod's metrics.</param>
    public Task WaitForMetricAsync(string sample) =>
        Eventually.TrueAsync(async () => (await TryGetAsync("metrics"))?.Split('\n').Contains(sample) == true, $"{Name} reports {sample}");

    private async Task<bool> ProbeAsync(string path) => await TryGetAsync(path) is not null;

    private async Task<string?> TryGetAsync(string path)
    {
        try
        {
            return await Probes.GetStringAsync($"http://{node.Address}:{template!.HealthPort}/{path}");
        }
        catch (Exception e) when (e is HttpRequestException or OperationCanceledException)
        {
            return null;
        }
    }
}
