using Colo.Contracts;
using Colo.Testing;

namespace Colo.EndToEnd.Tests.SigkillRounds;

/// <summary>
/// One round: kill under load, check the buffers, wait for writes to resume, read everything back, restart the killed agents.
/// </summary>
internal sealed class KillRound(TwoNodes nodes, GuestWriter writer, SigkillReport report, Random random)
{
    /// <summary>Number of writes before and after a kill. It is enough for all workers to take part.</summary>
    private const int Load = 200;

    private readonly HashSet<string> dead = new(StringComparer.Ordinal);

    public async Task RunAsync(KillKind kind, Func<Task<int>> verify)
    {
        await writer.WaitForWritesAsync(Load);
        await RandomDelayAsync(150);
        await KillAsync(kind);
        foreach (string node in dead)
        {
            report.Images += await KilledAgentImages.CheckAsync(nodes, node);
        }

        // Sometimes restart the agent before or during the failover.
        if (random.Next(3) == 0)
        {
            await StartOneOfAsync([.. dead]);
        }

        await writer.WaitForWritesAsync(Load, meanwhile: RestartIfUnservedAsync);
        report.Slots += await verify();
        while (dead.Count > 0)
        {
            await StartOneOfAsync([.. dead]);
        }

        await nodes.UntilProtectedAsync();
    }

    private async Task KillAsync(KillKind kind)
    {
        VolumeRecord before = nodes.Record;
        string either = random.Next(2) == 0 ? before.Primary : before.Secondary;
        switch (kind)
        {
            case KillKind.Primary:
                await KillAsync(kind, before.Primary);
                break;
            case KillKind.Secondary:
                await KillAsync(kind, before.Secondary);
                break;
            case KillKind.Both:
                await KillAsync(kind, either);
                await RandomDelayAsync(300);
                await KillAsync(kind, Other(before, either));
                break;
            case KillKind.DuringCheckpoint:
                await KillDuringCheckpointAsync(either);
                break;
            case KillKind.DuringResync:
                await KillDuringResyncAsync(before);
                break;
            case KillKind.RightAfterFailover:
                await KillAsync(kind, before.Primary);
                await UntilRecordAsync(record => record.Term > before.Term, "the record names a successor");
                await RandomDelayAsync(150);
                await KillAsync(kind, nodes.Record.Primary);
                break;
            default:
                throw new ArgumentOutOfRangeException(nameof(kind), kind, null);
        }
    }

    private async Task KillDuringCheckpointAsync(string node)
    {
        Task killing = AfterAMomentAsync();
        while (!killing.IsCompleted)
        {
            await nodes.CheckpointAsync();
        }

        await killing;

        async Task AfterAMomentAsync()
        {
            await RandomDelayAsync(200);
            await KillAsync(KillKind.DuringCheckpoint, node);
        }
    }

    private async Task KillDuringResyncAsync(VolumeRecord before)
    {
        await KillAsync(KillKind.DuringResync, before.Secondary);
        await UntilRecordAsync(record => record.SecondaryState == SecondaryState.Stale, "the primary is degraded");
        await StartOneOfAsync([before.Secondary]);
        await UntilRecordAsync(
            record => record.SecondaryState is SecondaryState.Syncing or SecondaryState.InSync, "the resync has started");
        await RandomDelayAsync(500);
        VolumeRecord now = nodes.Record;
        report.Resyncing += now.SecondaryState == SecondaryState.Syncing ? 1 : 0;
        await KillAsync(KillKind.DuringResync, random.Next(2) == 0 ? now.Primary : now.Secondary);
    }

    /// <summary>Restarts an agent if the record allows no running node to serve.</summary>
    private async Task RestartIfUnservedAsync()
    {
        VolumeRecord record = nodes.Record;
        bool successor = record.SecondaryState == SecondaryState.InSync;
        if (dead.Contains(record.Primary) && (!successor || dead.Contains(record.Secondary)))
        {
            // If both are down, the stale one may start first. It must not serve.
            string[] choice = dead.Contains(record.Secondary) ? [record.Primary, record.Secondary] : [record.Primary];
            await StartOneOfAsync(choice);
        }
    }

    private async Task KillAsync(KillKind kind, string node)
    {
        report.Killed(kind, nodes.Record.Primary == node);
        await nodes.KillAsync(node);
        dead.Add(node);
    }

    private async Task StartOneOfAsync(string[] choice)
    {
        string node = choice[random.Next(choice.Length)];
        await nodes.StartAsync(node);
        dead.Remove(node);
    }

    private async Task UntilRecordAsync(Func<VolumeRecord, bool> wanted, string what)
    {
        // Poll faster than Eventually does, because the timing matters.
        using CancellationTokenSource limit = new(TimeSpan.FromSeconds(60));
        while (!wanted(nodes.Record))
        {
            limit.IsCancellationRequested.ShouldBeFalse($"not within a minute: {what}; {nodes.Record}");
            await Task.Delay(TimeSpan.FromMilliseconds(2));
        }
    }

    private Task RandomDelayAsync(int longestMilliseconds) => Task.Delay(TimeSpan.FromMilliseconds(random.Next(longestMilliseconds)));

    private static string Other(VolumeRecord record, string node) => node == record.Primary ? record.Secondary : record.Primary;
}
