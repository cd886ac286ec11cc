using System.Diagnostics;
using System.Globalization;
using System.Text.Json;
using Colo.Testing;
using Colo.Testing.Kube;
using k8s;
using k8s.Models;

namespace Colo.Scale;

/// <param name="Volumes">Number of volumes.</param>
/// <param name="Nodes">Number of nodes.</param>
/// <param name="VictimPrimaries">Number of primaries on the node that is killed.</param>
/// <param name="RestSeconds">How long the idle operator is measured.</param>
internal sealed record ScalePlan(int Volumes, int Nodes, int VictimPrimaries, int RestSeconds);

internal sealed record ScaleResult(
    ScalePlan Plan, double ConvergenceSeconds, double ConvergenceApiCallsPerVolume, double ConvergenceCpuSeconds, double RestCpuPercent,
    long RestResidentBytes, double RestApiCallsPerSecond, int FailedOver, double FirstFailoverSeconds, double LastFailoverSeconds,
    double FailoverApiCallsPerVolume, long ResidentBytes);

/// <summary>Creates the volumes, measures the idle operator, and kills a node. Only the agents are simulated.</summary>
internal sealed class ScaleRun(ScalePlan plan, Action<string> say)
{
    /// <summary>Only detects hangs.</summary>
    private static readonly TimeSpan Bound = TimeSpan.FromMinutes(15);

    /// <summary>Poll rarely, because listing all volumes takes API server time from the operator.</summary>
    private static readonly TimeSpan Look = TimeSpan.FromSeconds(2);

    public async Task<ScaleResult> RunAsync()
    {
        await using KubeApiServer api = await KubeApiServer.StartAsync("--enable-priority-and-fairness=true");
        await api.InstallCrdAsync();
        await api.CreateAsync("/api/v1/namespaces", SimulatedFleet.Namespace);
        using Kubernetes client = new(KubernetesClientConfiguration.BuildConfigFromConfigFile(api.AdminKubeconfig));
        await using SimulatedFleet fleet = new(client, plan.Nodes);
        await fleet.StartAsync();
        say($"{plan.Nodes} agents serve; creating {plan.Volumes} volumes");
        await using OperatorProcess @operator = OperatorProcess.Start(
            ["--kubeconfig", api.AdminKubeconfig, "--namespace", SimulatedFleet.Namespace]);
        long start = Stopwatch.GetTimestamp();
        await CreateVolumesAsync(client);
        say($"created after {Since(start):0} s");
        await UntilAsync(@operator, () => CountProtectedAsync(client), plan.Volumes, "Protected");
        double convergence = Since(start);
        OperatorUsage converged = await OperatorUsage.ReadAsync(@operator);

        say($"all Protected after {convergence:0} s; watching the operator at rest for {plan.RestSeconds} s");
        OperatorUsage before = await OperatorUsage.ReadAsync(@operator);
        long restStart = Stopwatch.GetTimestamp();
        await Task.Delay(TimeSpan.FromSeconds(plan.RestSeconds));
        OperatorUsage after = await OperatorUsage.ReadAsync(@operator);
        double rest = Since(restStart);

        SimulatedNode victim = fleet.Nodes[0];
        HashSet<string> lost = [.. victim.Primaries];
        say($"{victim.Name} loses its power with {lost.Count} primaries");
        OperatorUsage beforeLoss = await OperatorUsage.ReadAsync(@operator);
        long cut = Stopwatch.GetTimestamp();
        victim.CutPower();
        await UntilAsync(@operator, () => Task.FromResult(lost.Count(fleet.Promotions.ContainsKey)), lost.Count, "served elsewhere");
        double[] times = [.. lost.Select(uid => Stopwatch.GetElapsedTime(cut, fleet.Promotions[uid].At).TotalSeconds).Order()];
        OperatorUsage end = await OperatorUsage.ReadAsync(@operator);
        return new ScaleResult(
            plan, convergence, converged.ApiCalls / plan.Volumes, converged.CpuSeconds,
            100 * (after.CpuSeconds - before.CpuSeconds) / rest, after.ResidentBytes, (after.ApiCalls - before.ApiCalls) / rest,
            lost.Count, times[0], times[^1], (end.ApiCalls - beforeLoss.ApiCalls) / lost.Count, end.ResidentBytes);
    }

    private static double Since(long start) => Stopwatch.GetElapsedTime(start).TotalSeconds;

    /// <summary>The first volumes name the victim as their primary. The operator places the others.</summary>
    private async Task CreateVolumesAsync(IKubernetes client) =>
        await Parallel.ForEachAsync(
            Enumerable.Range(0, plan.Volumes), new ParallelOptions { MaxDegreeOfParallelism = 8 }, async (i, token) =>
        {
            string placement = i < plan.VictimPrimaries ? """, "placement": {"primaryNode": "node-000"}""" : "";
            JsonElement volume = JsonElement.Parse($$"""
                {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume",
                 "metadata": {"name": "v{{i.ToString("0000", CultureInfo.InvariantCulture)}}"},
                 "spec": {"size": "1Gi"{{placement}}} }
                """);
            await client.CustomObjects.CreateNamespacedCustomObjectAsync(
                volume, "colo.dev", "v1alpha1", "default", "replicatedvolumes", cancellationToken: token);
        });

    private async Task UntilAsync(OperatorProcess @operator, Func<Task<int>> count, int wanted, string what)
    {
        long start = Stopwatch.GetTimestamp();
        long said = start;
        while (true)
        {
            int now = await count();
            if (now >= wanted)
            {
                return;
            }

            if (Stopwatch.GetElapsedTime(start) > Bound)
            {
                throw new TimeoutException($"{now} of {wanted} {what} after {Bound}\n{@operator.LogTail}");
            }

            if (Since(said) > 10)
            {
                said = Stopwatch.GetTimestamp();
                OperatorUsage usage = await OperatorUsage.ReadAsync(@operator);
                say(
                    $"{now} of {wanted} {what} after {Since(start):0} s; operator: "
                    + $"{usage.CpuSeconds:0} s of CPU, {usage.ApiCalls:0} API calls");
            }

            await Task.Delay(Look);
        }
    }

    private static async Task<int> CountProtectedAsync(IKubernetes client)
    {
        // From the API server's cache: the measurement must not load etcd.
        JsonElement list = (JsonElement)await client.CustomObjects.ListClusterCustomObjectAsync(
            "colo.dev", "v1alpha1", "replicatedvolumes", resourceVersion: "0");
        return list.GetProperty("items").EnumerateArray().Count(volume => volume.TryGetProperty("status", out JsonElement status)
            && status.TryGetProperty("phase", out JsonElement phase) && phase.ValueEquals("Protected"));
    }
}
