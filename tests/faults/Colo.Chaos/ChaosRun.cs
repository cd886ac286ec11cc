using System.Diagnostics;
using System.Globalization;
using Colo.Chaos.Checks;
using Colo.Chaos.Faults;
using Colo.Chaos.World;
using Colo.Testing;

namespace Colo.Chaos;

/// <param name="Rounds">Maximum number of rounds.</param>
/// <param name="Seed">Determines the faults.</param>
/// <param name="First">Number of the first round.</param>
/// <param name="Begin">No round starts after this time.</param>
internal sealed record ChaosPlan(int Rounds, int Seed, int First, TimeSpan Begin)
{
    /// <summary>The volume's spec.replicas: 2 or 3.</summary>
    public int Replicas { get; init; } = 2;

    /// <summary>If false, no round has a disk fault, and plain directories are enough.</summary>
    public bool HasDiskFaults => Enumerable.Range(First, Rounds)
        .SelectMany(round => FaultSchedule.Round(this, round, Environment.IsPrivilegedProcess)).Any(f => f.Kind >= FaultKind.FullDisk);
}

/// <summary>Runs the rounds: write, inject faults, heal them, check. Stops at the first failure.</summary>
internal sealed class ChaosRun(ChaosPlan plan, string logs, Action<string> log)
{
    /// <summary>Few enough that each slot is written many times per round.</summary>
    private const int Slots = 512;
    private const int WritesBefore = 50;
    private const int WritesAfter = 50;

    /// <summary>Far longer than any recovery takes, even on a busy machine.</summary>
    private static readonly TimeSpan RecoveryTimeout = TimeSpan.FromSeconds(180);

    /// <summary>The checks run several programs, which must leave the cores to a recovery.</summary>
    private static readonly TimeSpan CheckAgainAfter = TimeSpan.FromSeconds(1);

    private readonly Guests guests = new(new WriteJournal(Slots, (ulong)plan.Seed + 1));
    private readonly Report report = new();

    public async Task<Report> RunAsync(CancellationToken token)
    {
        Leftovers.MarkChildren();
        foreach (string run in await Leftovers.RemoveAsync())
        {
            log($"cleaned up after the killed run {run}");
        }

        log("starting the API server, the operator, three agents and a volume");
        await using Testbed testbed = await Testbed.StartAsync(logs, plan, token);
        if (!testbed.Links.IsIsolated)
        {
            log("not root: no network namespaces and no disks that fail; only processes are killed and frozen");
        }

        await using RecordWatch watch = new(testbed);
        Injector injector = new(testbed, guests);
        RoundChecks checks = new(testbed, guests);
        long start = Stopwatch.GetTimestamp();
        try
        {
            ObservedStatus record = await ProtectedAsync(testbed, token);
            for (int round = plan.First; round < plan.First + plan.Rounds && Stopwatch.GetElapsedTime(start) < plan.Begin; round++)
            {
                record = await RunRoundAsync(round, record, testbed, watch, injector, checks, token);
                if (report.Failures.Count > 0)
                {
                    break;
                }
            }
        }
        catch (TimeoutException e)
        {
            report.Failures.Add(e.Message);
        }
        catch (OperationCanceledException) when (token.IsCancellationRequested)
        {
            // Still report the completed rounds.
            report.IsStopped = true;
        }

        if (report.Failures.Count > 0)
        {
            await File.WriteAllTextAsync(Path.Combine(logs, "volume.yaml"), await testbed.DescribeAsync(), CancellationToken.None);
        }

        report.Count(plan, guests, injector, watch, Stopwatch.GetElapsedTime(start));
        return report;
    }

    /// <returns>The record that was checked at the end.</returns>
    private async Task<ObservedStatus> RunRoundAsync(
        int round, ObservedStatus before, Testbed testbed, RecordWatch watch, Injector injector, RoundChecks checks,
        CancellationToken token)
    {
        report.Round = round;
        IReadOnlyList<Fault> faults = FaultSchedule.Round(plan, round, testbed.Links.IsIsolated);
        string secondaries = string.Join(" and ", before.Secondaries);
        log(string.Create(CultureInfo.InvariantCulture,
            $"round {round}, term {before.Term}, primary {before.Primary}, secondary {secondaries}: {string.Join("; ", faults)}"));
        guests.Start(testbed, round);
        TimeSpan healed;
        try
        {
            await WrittenAsync(WritesBefore, testbed, token);
            await injector.RunAsync(faults, before, token);
            long heal = Stopwatch.GetTimestamp();
            await WrittenAsync(WritesAfter, testbed, token);
            await ProtectedAsync(testbed, token);
            healed = Stopwatch.GetElapsedTime(heal);
            await WrittenAsync(WritesAfter, testbed, token);
        }
        finally
        {
            await guests.StopAsync();
        }

        ObservedStatus after = await CheckAsync(testbed, checks, token);
        report.OverlaysChecked = checks.OverlaysChecked;
        if (watch.Fault is { } fault)
        {
            report.Failures.Add(fault);
        }

        report.RoundEnded(guests.LongestSilence, healed, before, after, faults.Any(f => f.Kind == FaultKind.Switchover));
        return after;
    }

    /// <summary>
    /// Protected may be a status from before the faults, if the operator is still starting. A failover can then begin during the checks.
    /// So they are repeated until the volume has settled. Wrong data ends them at once.
    /// </summary>
    private async Task<ObservedStatus> CheckAsync(Testbed testbed, RoundChecks checks, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        while (true)
        {
            ObservedStatus record = await ProtectedAsync(testbed, token);
            RoundFindings found = await checks.RunAsync(record);
            if (found.Wrong.Count > 0 || found.Unsettled.Count == 0 || Stopwatch.GetElapsedTime(start) > RecoveryTimeout)
            {
                report.Failures.AddRange([.. found.Wrong, .. found.Unsettled]);
                return record;
            }

            log($"checking again: {string.Join("; ", found.Unsettled).ReplaceLineEndings(" ")}");
            await Task.Delay(CheckAgainAfter, token);
        }
    }

    private async Task WrittenAsync(long more, Testbed testbed, CancellationToken token)
    {
        long wanted = guests.Writes + more;
        await UntilAsync(testbed, () => guests.Writes >= wanted, "the guests' writes are answered", token);
    }

    private async Task<ObservedStatus> ProtectedAsync(Testbed testbed, CancellationToken token)
    {
        ObservedStatus? record = null;
        await UntilAsync(
            testbed,
            async () => (record = await testbed.ReadRecordAsync()) is { Phase: "Protected" } && record.CopiesInSync == plan.Replicas,
            "the volume is Protected, with all its copies", token);
        return record!;
    }

    private static Task UntilAsync(Testbed testbed, Func<bool> condition, string what, CancellationToken token) =>
        UntilAsync(testbed, () => Task.FromResult(condition()), what, token);

    private static async Task UntilAsync(Testbed testbed, Func<Task<bool>> condition, string what, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        while (!await condition())
        {
            token.ThrowIfCancellationRequested();
            if (testbed.Agents.Values.Append(testbed.Operator).Select(v => v.Crash).Concat(testbed.Disks.Values.Select(d => d.Crash))
                .FirstOrDefault(c => c is not null) is { } crash)
            {
                throw new TimeoutException(crash);
            }

            if (Stopwatch.GetElapsedTime(start) > RecoveryTimeout)
            {
                throw new TimeoutException($"timed out after {RecoveryTimeout}: {what}");
            }

            await Task.Delay(100, token);
        }
    }
}
