using Colo.Stacked.Cluster;
using Colo.Stacked.Logs;
using Colo.Testing;

namespace Colo.Stacked.Runs;

/// <summary>No node dies, but all links lose packets and all API servers answer late. The product must stay calm.</summary>
internal sealed class LossyRun(StackedCluster cluster)
{
    /// <summary>The limit for all five programs together. One that reconnects for each renewal of its Lease exceeds it.</summary>
    private const int MaxConnectionsPerMinute = 30;

    /// <summary>Lists and new watches together. Each operator may lose all its watches about once.</summary>
    private const int MaxListsPerMinute = 80;

    private const int MinutesPerLeaderChange = 5;

    public async Task RunAsync(int minutes, int lossPercent, TimeSpan longestDelay)
    {
        await Task.WhenAll(cluster.Nodes.Select(node => node.Proxy.UseRelaysAsync(true)));
        IReadOnlyList<BusyVolume> volumes = await BusyVolume.StartAllAsync(cluster);
        VolumeStatus[] before = await Task.WhenAll(volumes.Select(volume => volume.Volume.ReadAsync()));
        await DegradeAsync(lossPercent, longestDelay);

        cluster.Log.Print("| minute | new API connections | lists | new watches | all requests | changes of leader | longest pause, s |");
        cluster.Log.Print("|---|---|---|---|---|---|---|");
        int leaderChanges = 0;
        for (int minute = 1; minute <= minutes; minute++)
        {
            leaderChanges += await WatchOneMinuteAsync(minute, volumes);
        }

        await Task.WhenAll(volumes.Select(volume => volume.WaitForWritesAsync()));
        long failovers = (await Task.WhenAll(volumes.Zip(before, (v, status) => v.Volume.CheckFailoversAsync(status, dead: null)))).Sum();
        await Task.WhenAll(volumes.Select(volume => volume.VerifyAsync()));
        cluster.Log.Print($"failovers {failovers}, restarts {cluster.Restarts}, writes {volumes.Sum(volume => volume.Writes)}");
        if (cluster.Restarts > 0)
        {
            cluster.Log.Fail("an agent or operator has restarted");
        }

        if (leaderChanges > minutes / MinutesPerLeaderChange)
        {
            cluster.Log.Fail($"the leader changed {leaderChanges} times, which is more than once in {MinutesPerLeaderChange} minutes");
        }
    }

    /// <summary>
    /// The receiver drops the packets, because TCP would notice a drop on its own host at once. The requests of this program and the
    /// relays' connections to the API servers lose nothing.
    /// </summary>
    private async Task DegradeAsync(int lossPercent, TimeSpan longestDelay)
    {
        string relayPorts = $"{{ {string.Join(", ", cluster.Nodes.Select(node => node.Proxy.Relay.Address.Port))} }}";
        (await Tool.RunAsync("nft", Table($"tcp dport {relayPorts}"))).EnsureSuccess();
        foreach (Node node in cluster.Nodes)
        {
            await node.RunAsync("nft", Table($"iif eth0 ip saddr != {cluster.Host}", $"ip saddr {cluster.Host} tcp sport {relayPorts}"));
            node.Proxy.Relay.LongestDelay = longestDelay;
        }

        cluster.Log.Note($"{lossPercent} % of the packets are lost, and the API servers are slow");

        // The priority is before that of NAT, which replaces a relay's address by the Service's.
        string Table(params string[] matches) => $$"""
            table ip loss {
              chain prerouting {
                type filter hook prerouting priority raw
                {{string.Join('\n', matches.Select(match => $"{match} numgen random mod 100 < {lossPercent} drop"))}}
              }
            }
            """;
    }

    /// <returns>The number of changes of the leading operator.</returns>
    private async Task<int> WatchOneMinuteAsync(int minute, IReadOnlyList<BusyVolume> volumes)
    {
        LogExcerpt logs = cluster.Log.BeginExcerpt();
        OperatorLease before = await OperatorLease.ReadAsync(cluster.Api);
        foreach (BusyVolume volume in volumes)
        {
            volume.ResetPause();
        }

        await Task.Delay(TimeSpan.FromMinutes(1));
        await Task.WhenAll(volumes.Select(volume => volume.WaitForWritesAsync()));
        int changes = (await OperatorLease.ReadAsync(cluster.Api)).Transitions - before.Transitions;
        int connections = logs.NewConnections().Count();
        List<AuditEvent> requests = [.. logs.AuditEvents()];
        int lists = requests.Count(r => r.Verb == "list" && !IsPoll(r)), watches = requests.Count(r => r.Verb == "watch");
        cluster.Log.Print(
            $"| {minute} | {connections} | {lists} | {watches} | {requests.Count} | {changes} "
            + $"| {volumes.Max(volume => volume.LongestPause).TotalSeconds:F1} |");

        // In the first minute, each program replaces connections until it has learned the latency.
        int share = minute == 1 ? 2 : 1, maxConnections = share * MaxConnectionsPerMinute, maxLists = share * MaxListsPerMinute;
        if (connections > maxConnections || lists + watches > maxLists)
        {
            cluster.Log.Fail($"a storm: more than {maxConnections} connections, or {maxLists} lists and watches");
        }

        return changes;
    }

    /// <summary>A leader always polls for certificate requests and for CRDs that are not installed. No fault causes these lists.</summary>
    private static bool IsPoll(AuditEvent list) => list is { Resource: "certificatesigningrequests" } or { Code: 404 };
}
