using System.CommandLine;
using Colo.Benchmarks.Experiments;
using Colo.Testing.Local;

namespace Colo.Benchmarks.Goals;

/// <summary>The options of the experiments nbd, claim and crash.</summary>
internal static class GoalOptions
{
    public static Func<ParseResult, GoalPlan> AddTo(Command command)
    {
        Option<int> seconds = new("--seconds") { Description = "nbd, claim, crash: length of a run", DefaultValueFactory = _ => 5 };
        Option<int> rounds = new("--rounds") { Description = "nbd, claim, crash: number of rounds", DefaultValueFactory = _ => 3 };
        Option<string[]> stacks = Filter("stack", GoalJob.All.SelectMany(job => job.Stacks));
        Option<string[]> jobs = Filter("job", GoalJob.All.Select(job => job.Name).Concat(CrashRecovery.Jobs));
        Option<bool> hold = new("--hold") { Description = "nbd, claim: start the stacks, print the jobs' commands, and wait for a signal" };
        Option<string> directory = new("--directory") { Description = "nbd, claim, crash: folder on the disk to measure (artifacts)" };
        Option<string> programs = new("--programs") { Description = "Run agent, operator, keeper and coloctl of this built checkout" };
        foreach (Option option in (Option[])[seconds, rounds, stacks, jobs, hold, directory, programs])
        {
            command.Add(option);
        }

        return arguments => new(
            Medium.Disk with { Root = Path.GetFullPath(arguments.GetValue(directory) ?? Medium.Disk.Root) },
            Positive(arguments, seconds), Positive(arguments, rounds), arguments.GetValue(stacks) ?? [], arguments.GetValue(jobs) ?? [])
        {
            Holds = arguments.GetValue(hold),
            ProgramsCheckout = Path.GetFullPath(arguments.GetValue(programs) ?? Built.Repository),
        };
    }

    private static Option<string[]> Filter(string kind, IEnumerable<string> values)
    {
        string[] names = [.. values.Distinct(StringComparer.Ordinal)];
        Option<string[]> option = new("--" + kind)
        {
            Description = $"Only these {kind}s: {string.Join(", ", names)}",
            HelpName = "name",
            AllowMultipleArgumentsPerToken = true,
        };
        option.AcceptOnlyFromAmong(names);
        return option;
    }

    private static int Positive(ParseResult arguments, Option<int> option) =>
        arguments.GetValue(option) is > 0 and int value ? value : throw new NotSupportedException($"{option.Name} must be 1 or more.");
}
