using Colo.Nbd.Client;
using Colo.Stacked.Cluster;
using Colo.Stacked.Logs;
using Colo.Testing;

namespace Colo.Stacked.Runs;

/// <param name="Pause">The longest time without an acknowledged write.</param>
/// <param name="Election">The time from the death until etcd had a new leader.</param>
/// <param name="Restarts">Restarts of the surviving agents and operators.</param>
internal sealed record PauseResult(TimeSpan Pause, TimeSpan? Election, int Restarts);

/// <summary>
/// Gives node1 the roles of a case, and kills it under a guest on node2. The operator on node3 must act, as the leader or its successor.
/// Each run has new agents and operators, so none of them has compiled the code of a failover before.
/// </summary>
internal sealed class PauseRun(StackedCluster cluster, PauseCase roles, TimeSpan hold)
{
    /// <summary>On a busy machine, a leader may change before the death.</summary>
    private const int Attempts = 3;

    /// <summary>The new processes get two seconds to settle. Up to one more varies the phase of heartbeats and renewals.</summary>
    private const int WritesPerSecond = 45, SettlingWrites = 2 * WritesPerSecond;

    /// <summary>More than can have been in flight at the death.</summary>
    private const int WritesAfter = 5;

    private readonly Node victim = cluster.Nodes[0], guest = cluster.Nodes[1], spare = cluster.Nodes[2];

    private Node Leader => roles.HasLeaders ? victim : spare;

    public async Task<PauseResult> RunAsync(string name)
    {
        for (int attempt = 0; attempt < Attempts; attempt++)
        {
            LogExcerpt logs = cluster.Log.BeginExcerpt();
            Volume volume = await ArrangeAsync();
            await using GuestWriter writer = GuestWriter.Start(
                () => Task.FromResult<NbdEndpoint?>(volume.EndpointOn(guest)), Volume.Load with { Reconnect = false }, volume.Journal);
            await writer.WaitForWritesAsync(SettlingWrites);
            await Task.WhenAll(cluster.Nodes.Select(node => node.Proxy.UnpinAsync()));
            await writer.WaitForWritesAsync(Random.Shared.Next(WritesPerSecond));
            VolumeStatus before = await volume.ReadAsync();
            if (await HasRolesAsync(before))
            {
                return await KillAsync(name, volume, before, writer, logs);
            }

            cluster.Log.Print($"{name}: {victim} has lost a role before its death, so the run starts again");
        }

        throw new InvalidOperationException($"{victim} does not keep the roles of case {roles.Name}");
    }

    private async Task<Volume> ArrangeAsync()
    {
        await cluster.ResetAsync(roles.Timing);
        cluster.Log.Note("the control plane is ready");
        await Leader.Etcd.TakeLeadAsync(cluster.Nodes);
        foreach (Node node in cluster.Nodes)
        {
            await node.Proxy.UseRelaysAsync(roles.HasProxy);
            Node others = roles.Connections == Served.All ? victim : spare;
            await node.Proxy.PinAsync(@operator: node == Leader && roles.Connections != Served.None ? victim : others, agent: others);
        }

        await cluster.StartPodsAsync(Leader, standby: roles.HasLeaders ? spare : guest);
        cluster.Log.Note("the pods are ready");
        Volume volume = await Volume.CreateAsync(cluster, "disk", Copies.Primary, Copies.Secondary, roles.HeartbeatTimeout);
        await cluster.WaitForEndpointsAsync();
        cluster.Log.Note("the volume is Protected");
        return volume;
    }

    private (Node Primary, Node Secondary) Copies => roles.Copy switch
    {
        Copy.Primary => (victim, guest),
        Copy.Secondary => (guest, victim),
        _ => (spare, guest),
    };

    private async Task<bool> HasRolesAsync(VolumeStatus status)
    {
        IReadOnlyList<(Pod Pod, Node Server)> connections = await ApiConnections.ListAsync(cluster);
        cluster.Log.Note($"{status}; API connections: {string.Join(", ", connections.Select(c => $"{c.Pod.Name} to {c.Server}"))}");
        bool servesLeader = connections.Contains((Leader.Kubelet.Operator, victim));
        return status.IsProtected && (status.Primary, status.Secondary) == Copies
            && servesLeader == (roles.Connections != Served.None)
            && (roles.Connections != Served.All || connections.All(connection => connection.Server == victim))
            && (await OperatorLease.ReadAsync(cluster.Api)).IsHeldBy(Leader)
            && await Leader.Etcd.LeadsAsync();
    }

    private async Task<PauseResult> KillAsync(string name, Volume volume, VolumeStatus before, GuestWriter writer, LogExcerpt logs)
    {
        int restartsBefore = cluster.Restarts;
        writer.ResetGap();
        DateTime death = await victim.KillAsync();
        try
        {
            await writer.WaitForWritesAsync(WritesAfter, "the writes resume");
            cluster.Log.Note($"{WritesAfter} more writes are acknowledged");
            await cluster.WaitForLeaderAsync(death);
            await volume.WaitForStatusWithoutAsync(victim);
            await Task.Delay(hold);
            await writer.WaitForWritesAsync(1);
            await writer.PauseAsync();
            PauseResult result = new(writer.LongestGap, Timeline.EtcdElection(logs, death), cluster.Restarts - restartsBefore);
            cluster.Log.Print(
                $"{name}: pause {result.Pause.TotalSeconds:F2} s, "
                + (result.Election is { } election ? $"etcd's election {election.TotalSeconds:F2} s, " : "")
                + $"failovers {await volume.CheckFailoversAsync(before, victim)}, restarts {result.Restarts}, "
                + $"lost {await volume.VerifyAsync()} of {writer.Acknowledged} writes");
            if (result.Restarts > 0)
            {
                cluster.Log.Fail("a surviving agent or operator has restarted");
            }

            return result;
        }
        finally
        {
            await logs.SaveAsync(Path.Combine(cluster.Log.Folder, name), death);
        }
    }
}
