using System.Text.Json.Nodes;
using Colo.Chaos.World;
using Colo.Testing;

namespace Colo.Chaos.Faults;

/// <summary>Injects, heals and counts faults.</summary>
internal sealed class Injector(Testbed testbed, Guests guests)
{
    /// <summary>A bad link drops one in this many packets.</summary>
    private const int LostOneIn = 5;

    private const int MostArbiterStarts = 10;

    private readonly SemaphoreSlim arbiter = new(1);
    private readonly Dictionary<FaultKind, int> counts = [];

    public IReadOnlyDictionary<FaultKind, int> Counts => counts;

    /// <summary>Injects the faults on schedule. Returns when all are healed, even if the run is cancelled.</summary>
    public Task RunAsync(IReadOnlyList<Fault> faults, ObservedStatus now, CancellationToken token) =>
        Task.WhenAll(faults.Select(f => RunAsync(f, now, token)));

    private async Task RunAsync(Fault fault, ObservedStatus now, CancellationToken token)
    {
        Func<Task>? heal = null;
        try
        {
            await Task.Delay(fault.After, token);
            heal = await BeginAsync(fault, now);
            lock (counts)
            {
                counts[fault.Kind] = counts.GetValueOrDefault(fault.Kind) + 1;
            }

            await Task.Delay(fault.For, token);
        }
        finally
        {
            if (heal is not null)
            {
                await heal();
            }
        }
    }

    private Task<Func<Task>> BeginAsync(Fault fault, ObservedStatus now)
    {
        string primary = now.Primary ?? Testbed.Nodes[0];
        string secondary = now.Secondaries.FirstOrDefault() ?? Testbed.Nodes.First(n => n != primary);
        string third = Testbed.Nodes.First(n => n != primary && n != secondary);
        string node = fault.Role switch { Role.Primary => primary, Role.Secondary => secondary, _ => third };

        // A fault that needs a secondary takes its target. If that is none, the duration chooses one.
        secondary = now.Secondaries.Contains(node) ? node
            : now.Secondaries.Count > 1 && fault.For.Milliseconds / 2 % 2 == 0 ? third
            : secondary;
        string peer = node == primary ? secondary : primary;
        System.Net.IPAddress host = testbed.Links.Host, operatorAt = testbed.Links.AddressOf(Testbed.OperatorPlace);

        // The parity of the duration chooses the direction of a one-way cut.
        Direction oneWay = fault.For.Milliseconds % 2 == 0 ? Direction.Inbound : Direction.Outbound;
        return fault.Kind switch
        {
            FaultKind.KillAgent => KillAsync(testbed.Agents[node]),
            FaultKind.FreezeAgent => testbed.Agents[node].FreezeAsync(),
            FaultKind.KillOperator => KillAsync(testbed.Operator),
            FaultKind.FreezeOperator => testbed.Operator.FreezeAsync(),
            FaultKind.KillArbiter => ArbiterAsync(testbed.Api.StopAsync, StartArbiterAgainAsync),
            FaultKind.FreezeArbiter => ArbiterAsync(testbed.Api.FreezeAsync, testbed.Api.ThawAsync),
            FaultKind.KillGuest => AtEnd(() => guests.RestartAsync(testbed, node)),
            FaultKind.LoseRecord => AtEnd(() => testbed.ReplaceStatusAsync(_ => null)),
            FaultKind.RestoreRecord => RestoreRecordAsync(secondary),
            FaultKind.HoldConnections => testbed.Links.HoldConnectionsAsync(node, testbed.Links.AddressOf(peer)),
            FaultKind.MissingPool => HidePoolAsync(node),
            FaultKind.Switchover => SwitchoverAsync(secondary),
            FaultKind.CutPeers => testbed.Links.CutAsync(node, testbed.Links.AddressOf(peer), Direction.Both),
            FaultKind.CutPeersOneWay => testbed.Links.CutAsync(node, testbed.Links.AddressOf(peer), oneWay),
            FaultKind.CutArbiter => testbed.Links.CutAsync(node, host, Direction.Both),
            FaultKind.CutArbiterOneWay => testbed.Links.CutAsync(node, host, oneWay),
            FaultKind.CutOperator => testbed.Links.CutAsync(node, operatorAt, Direction.Both),
            FaultKind.CutOperatorOneWay => testbed.Links.CutAsync(node, operatorAt, oneWay),
            FaultKind.LosePackets => testbed.Links.LosePacketsAsync(node, LostOneIn),
            FaultKind.SlowLink => testbed.Links.SlowAsync(node),
            FaultKind.FullDisk => testbed.Disks[node].FillAsync(),
            FaultKind.DiskErrors => testbed.Disks[node].FailAsync(),
            FaultKind.FlushErrors => testbed.Disks[node].FailFlushesAsync(),
            FaultKind.HungDisk => testbed.Disks[node].HangAsync(),
            FaultKind.SlowDisk => testbed.Disks[node].SlowAsync(),
            _ => throw new ArgumentOutOfRangeException(nameof(fault), fault.Kind, "no such fault"),
        };
    }

    private static async Task<Func<Task>> KillAsync(SupervisedProcess victim)
    {
        await victim.KillAsync();
        return victim.EnsureStartedAsync;
    }

    private static Task<Func<Task>> AtEnd(Func<Task> action) => Task.FromResult(action);

    /// <summary>Backs up the record, lets the secondary become Stale, and restores the backup if the term is still the same.</summary>
    private async Task<Func<Task>> RestoreRecordAsync(string secondary)
    {
        JsonNode? backup = (await testbed.ReadAsync())?["status"]?.DeepClone();
        Func<Task> start = await KillAsync(testbed.Agents[secondary]);
        return async () =>
        {
            await testbed.ReplaceStatusAsync(now => (long?)now?["term"] == (long?)backup?["term"] ? backup : now);
            await start();
        };
    }

    /// <summary>The agent starts before its pool is mounted.</summary>
    private async Task<Func<Task>> HidePoolAsync(string node)
    {
        SupervisedProcess agent = testbed.Agents[node];
        string pool = testbed.Disks[node].Directory;
        await agent.KillAsync();

        // This fails while the disk below fails.
        bool isHidden = (await Tool.RunAsync("mount", "-t", "tmpfs", "-o", "ro,mode=700", testbed.Links.Run, pool)).ExitCode == 0;
        await agent.EnsureStartedAsync();
        return async () =>
        {
            await agent.KillAsync();
            if (isHidden)
            {
                (await Tool.RunAsync("umount", "--lazy", pool)).EnsureSuccess();
            }

            await agent.EnsureStartedAsync();
        };
    }

    /// <summary>One outage of the arbiter at a time: a server that is stopped cannot be frozen.</summary>
    private async Task<Func<Task>> ArbiterAsync(Func<Task> begin, Func<Task> end)
    {
        await arbiter.WaitAsync();
        await begin();
        return async () =>
        {
            await end();
            arbiter.Release();
        };
    }

    /// <summary>Retries, because the API server may miss its startup deadline on a busy machine.</summary>
    private async Task StartArbiterAgainAsync()
    {
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await testbed.Api.StartAgainAsync();
                return;
            }
            catch (Exception e) when (attempt < MostArbiterStarts && e is InvalidOperationException or TimeoutException)
            {
                // Retry.
            }
        }
    }

    private async Task<Func<Task>> SwitchoverAsync(string to)
    {
        await testbed.RequestSwitchoverAsync(to);
        return () => Task.CompletedTask;
    }
}
