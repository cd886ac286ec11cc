using Colo.Stacked.Cluster;
using Colo.Stacked.Logs;

namespace Colo.Stacked.Runs;

/// <summary>Kills one random node after the other. Each boots again, and all volumes are Protected before the next dies.</summary>
internal sealed class DeathsRun(StackedCluster cluster, TimeSpan hold)
{
    private IReadOnlyList<BusyVolume> volumes = [];

    public async Task RunAsync(int count, int seed)
    {
        cluster.Log.Print($"seed {seed}");
        Random random = new(seed);
        volumes = await BusyVolume.StartAllAsync(cluster);
        List<(TimeSpan Pause, long Failovers)> deaths = [];
        VolumeStatus[] before = await WaitForProtectedAsync();
        while (deaths.Count < count && !cluster.Log.HasFailed)
        {
            Node victim = cluster.Nodes[random.Next(cluster.Nodes.Count)];
            string name = $"death-{deaths.Count + 1}", roles = await DescribeAsync(victim, before);
            TimeSpan pause = await KillAndReviveAsync(name, victim);
            VolumeStatus[] after = await WaitForProtectedAsync();
            long failovers = (await Task.WhenAll(volumes.Zip(before, (v, status) => v.Volume.CheckFailoversAsync(status, victim)))).Sum();
            await Task.WhenAll(volumes.Select(volume => volume.VerifyAsync()));
            cluster.Log.Print($"{name}: {victim} with {roles}: pause {pause.TotalSeconds:F1} s, failovers {failovers}");
            deaths.Add((pause, failovers));
            before = after;
        }

        cluster.Log.Print(
            $"deaths {deaths.Count}, failovers {deaths.Sum(death => death.Failovers)}, restarts {cluster.Restarts}, "
            + $"writes {volumes.Sum(volume => volume.Writes)}, worst pause {deaths.Max(death => death.Pause).TotalSeconds:F1} s");
        if (cluster.Restarts > 0)
        {
            cluster.Log.Fail("a surviving agent or operator has restarted");
        }
    }

    /// <returns>The longest pause of any volume while the node was dead.</returns>
    private async Task<TimeSpan> KillAndReviveAsync(string name, Node victim)
    {
        await Task.WhenAll(volumes.Select(volume => volume.WaitForWritesAsync()));
        LogExcerpt logs = cluster.Log.BeginExcerpt();
        foreach (BusyVolume volume in volumes)
        {
            volume.ResetPause();
        }

        DateTime death = await victim.KillAsync();
        try
        {
            await Task.WhenAll(volumes.Select(volume => volume.WaitForWritesAsync()));
            await cluster.WaitForLeaderAsync(death);
            await Task.WhenAll(volumes.Select(volume => volume.Volume.WaitForStatusWithoutAsync(victim)));
            await Task.Delay(hold);
            await Task.WhenAll(volumes.Select(volume => volume.WaitForWritesAsync()));
            TimeSpan pause = volumes.Max(volume => volume.LongestPause);
            await Task.WhenAll(volumes.Select(volume => volume.VerifyAsync()));

            cluster.Log.Note($"{victim} boots");
            await cluster.ReviveAsync();
            await cluster.WaitForEndpointsAsync();
            await WaitForProtectedAsync();
            return pause;
        }
        finally
        {
            await logs.SaveAsync(Path.Combine(cluster.Log.Folder, name), death);
        }
    }

    private Task<VolumeStatus[]> WaitForProtectedAsync() => Task.WhenAll(volumes.Select(volume => volume.Volume.WaitForProtectedAsync()));

    private async Task<string> DescribeAsync(Node victim, VolumeStatus[] statuses) =>
        $"{statuses.Count(status => status.Primary == victim)} primaries, "
        + $"{(await ApiConnections.ListAsync(cluster)).Count(connection => connection.Server == victim)} API connections"
        + ((await OperatorLease.ReadAsync(cluster.Api)).IsHeldBy(victim) ? ", the leading operator" : "")
        + (await victim.Etcd.LeadsAsync() ? ", etcd's leader" : "");
}
