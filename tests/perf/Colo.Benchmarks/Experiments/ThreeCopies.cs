using System.CommandLine;
using System.Diagnostics;
using System.Globalization;
using Colo.Benchmarks.Goals;
using Colo.Benchmarks.Load;
using Colo.Benchmarks.Stacks;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Benchmarks.Experiments;

/// <summary>Compares three copies with two: the speed of writes, the pause when a node dies, and the repair after a failover.</summary>
internal sealed class ThreeCopies(int seconds, int rounds, CancellationToken token)
{
    private const long GiB = 1L << 30, SmallBytes = 256L << 20;
    private const double SmallWriteGoal = 0.75, LargeWriteGoal = 0.6;

    /// <summary>Longer pauses between the reads of the record would blur the measured times.</summary>
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(10);

    public static Command Create()
    {
        Option<int> seconds = new("--seconds") { Description = "Length of a run", DefaultValueFactory = _ => 1 };
        Option<int> rounds = new("--rounds") { Description = "Runs of each job of fio", DefaultValueFactory = _ => 3 };
        Command command = new("copies", "Compare three copies with two, in turns") { seconds, rounds };
        command.SetAction((arguments, token) => new ThreeCopies(arguments.GetValue(seconds), arguments.GetValue(rounds), token).RunAsync());
        return command;
    }

    private async Task RunAsync()
    {
        Eventually.LongestPause = Poll;
        Eventually.Bound = TimeSpan.FromMinutes(5);
        using Workspace workspace = new(Medium.Disk);
        await using ColoTlsStack three = await LaunchAsync(workspace, 3, GoalPlan.VolumeBytes);
        await using (ColoTlsStack two = await LaunchAsync(workspace, 2, GoalPlan.VolumeBytes))
        {
            await CompareWritesAsync([three, two]);
            Console.WriteLine("\npause when a node dies");
            await PausesAsync(three);
            await PausesAsync(two);
        }

        Console.WriteLine("\nfrom a failover under load until both survivors are in sync");
        await using (ColoTlsStack small = await LaunchAsync(workspace, 3, SmallBytes))
        {
            await Fio.RunAsync(small, FioJob.Fill, new(null, SmallBytes) { HasFinalFlush = true });
            await RepairAsync(small);
        }

        await RepairAsync(three);
    }

    private static Task<ColoTlsStack> LaunchAsync(Workspace workspace, int copies, long sizeBytes) => ColoTlsStack.LaunchAsync(
        workspace.PlaceFor($"{copies}-{sizeBytes >> 20}", sizeBytes), $"{copies} copies", $"  replicas: {copies}");

    private async Task CompareWritesAsync(ColoTlsStack[] stacks)
    {
        foreach (ColoTlsStack stack in stacks)
        {
            // New agents still compile their code.
            await Fio.RunAsync(stack, FioJob.Fill, new(null, SmallBytes));
            await Fio.RunAsync(stack, GoalJob.Random32, new(2, SmallBytes));
            await Fio.RunAsync(stack, GoalJob.Commit, new(1, SmallBytes));
        }

        Alternation.PrintHeader(stacks[0].Name, stacks[1].Name);
        await CompareAsync(GoalJob.Sequential, LargeWriteGoal, round => new(null, GiB / 2) { OffsetBytes = (1 + (round % 12)) * GiB });
        await CompareAsync(GoalJob.Commit, SmallWriteGoal, round => new(seconds, GiB) { OffsetBytes = (16 + (round % 12)) * GiB });
        await CompareAsync(GoalJob.Random1, SmallWriteGoal, _ => new(seconds, GoalPlan.VolumeBytes));

        Task CompareAsync(FioJob job, double goal, Func<int, FioExtent> extent) =>
            new Alternation(rounds, token).CompareAsync(job.Name, job.IsThroughput ? "MiB/s" : "IOPS", goal, async (side, round) =>
            {
                LoadResult load = await Fio.RunAsync(stacks[side], job, extent(round) with { HasFinalFlush = true, HasNewOffsets = true });
                await stacks[side].CheckProtectedAsync();
                return job.IsThroughput ? load.MebibytesPerSecond : load.Iops;
            });
    }

    /// <summary>A secondary is frozen, because a dead node closes no connection. The primary is killed, so its guest reconnects.</summary>
    private static async Task PausesAsync(ColoTlsStack stack)
    {
        VolumeRecord first = stack.Local.Record;
        foreach (string victim in first.Candidates.Append(first.Primary))
        {
            await using (ReturningGuest guest = new(stack.Target))
            {
                await guest.FirstWrite;
                await Tool.SignalAsync($"{stack.Local.AgentPid(victim)}", victim == first.Primary ? "KILL" : "STOP");
                await Eventually.TrueAsync(
                    () => stack.Local.Record is var now && now.Primary != victim && !now.IsInSync(victim), $"{victim} is recorded as lost");
                int writes = guest.Writes;
                await Eventually.TrueAsync(() => guest.Writes > writes + 1, "the guest continues");
                Print($"{stack.Name}, {(victim == first.Primary ? "primary" : "secondary")} {victim}", guest.LongestMilliseconds / 1000);
            }

            await (victim == first.Primary ? Task.CompletedTask : CrashRecovery.KillAsync(stack, victim));
            await stack.Local.StartAgentAsync(victim);
            await Eventually.TrueAsync(() => stack.Local.Record.Candidates.Count == first.Candidates.Count, "all copies are in sync");
            await stack.Local.WaitAsync();
        }

        await stack.Local.RefreshAsync();
    }

    private async Task RepairAsync(ColoTlsStack stack)
    {
        VolumeRecord before = stack.Local.Record;
        Task<long> takenOver = TakeoverAsync();
        await CrashRecovery.KillUnderLoadAsync(stack, before.Primary, seconds, token);

        // The survivor stays InSync in the record until the new primary serves.
        await using ReturningGuest guest = new(stack.Target);
        await guest.FirstWrite.WaitAsync(Tool.DefaultTimeout, token);
        await Eventually.TrueAsync(() => stack.Local.Record.Candidates.Any(node => node != before.Primary), "the survivor is in sync");
        Print($"volume of {new ByteQuantity(stack.LengthBytes)}", Stopwatch.GetElapsedTime(await takenOver).TotalSeconds);

        async Task<long> TakeoverAsync()
        {
            await Eventually.TrueAsync(() => stack.Local.Record.Term > before.Term, "a secondary takes over");
            return Stopwatch.GetTimestamp();
        }
    }

    private static void Print(string name, double elapsedSeconds) =>
        Console.WriteLine(string.Create(CultureInfo.InvariantCulture, $"  {name,-28}{elapsedSeconds,6:F2} s"));
}
