using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Control;
using Spectre.Console;
using static System.FormattableString;
using Column = Colo.Cli.Output.TextColumn<Colo.Cli.Standbys.WorkloadSummary>;

namespace Colo.Cli.Standbys;

/// <summary>The texts about a Standby. Each ends with a line break.</summary>
internal static class StandbyView
{
    private const int Width = 80;

    private static readonly Column[] Identity =
    [
        new("WORKLOAD", workload => workload.Workload),
        new("PHASE", workload => workload.Phase.ToString(), workload => workload.Reason is null ? Style.Plain : new(Color.Yellow)),
    ];

    public static string Status(StandbySummary standby, DateTimeOffset now) => Terminal.Capture(
        console =>
        {
            Line(console, $"Standby {standby.Namespace}/{standby.Name}, target {standby.Target}");
            string verdict = standby.Ready switch { "True" => "Ready", "False" => "Not ready", _ => "Unknown" };
            Line(console, Join(verdict, standby.Message), new(standby.Ready == "True" ? Color.Green : Color.Yellow));
            if (standby.Request is { } answer)
            {
                Line(console, Join($"The request '{answer.Request}' is {answer.Step}", answer.Message));
            }

            Table(console, standby.Workloads, [.. Identity, new("WOULD LOSE", LossOf), new("PROVEN STATE", one => ProofOf(one, now))]);
        },
        Width);

    /// <summary>The state with which each workload has come out of a request.</summary>
    /// <param name="lastApplied">The last state that each workload was seen with. An active one may report none.</param>
    public static string Result(StandbySummary standby, IReadOnlyDictionary<string, DateTimeOffset> lastApplied)
    {
        return Terminal.Capture(console => Table(console, standby.Workloads, [.. Identity, new("STATE OF", StateOf)]), Width);

        string StateOf(WorkloadSummary workload) => workload.AppliedTime is { } applied ? Invariant($"{applied:u}")
            : workload.Phase == WorkloadPhase.Active && lastApplied.TryGetValue(workload.Workload, out DateTimeOffset seen)
                ? Invariant($"{seen:u}{(seen >= workload.BackupTime ? "" : " or later")}")
            : "-";
    }

    public static string Join(string label, string message) => message.Length == 0 ? label : $"{label}: {message}";

    private static void Table(IAnsiConsole console, IReadOnlyList<WorkloadSummary> workloads, Column[] columns)
    {
        console.WriteLine();
        if (workloads.Count == 0)
        {
            Line(console, "It lists no VM and no claim.");
            return;
        }

        console.Write(TextTable.Of(workloads, columns));
        foreach (IGrouping<string, string> cause in workloads.SelectMany(NotesOf, (one, note) => (one.Workload, note))
            .GroupBy(pair => pair.note, pair => pair.Workload, StringComparer.Ordinal))
        {
            console.WriteLine();
            Line(console, $"{string.Join(", ", cause)}: {cause.Key}");
        }
    }

    private static IEnumerable<string> NotesOf(WorkloadSummary workload)
    {
        if (workload is { Reason: not null } or { Phase: not (WorkloadPhase.Following or WorkloadPhase.Active), Message.Length: > 0 })
        {
            yield return Join(workload.Reason ?? workload.Phase.ToString(), workload.Message);
        }

        if (workload.Loss == Loss.Unknown)
        {
            yield return "The state is dated in the future. Check the clocks of the other cluster and of this machine.";
        }

        if (workload is { Loss: not null, Drill: { Reason: { } reason } drill })
        {
            yield return Join($"The last drill has failed ({reason})", drill.Message);
        }
    }

    private static string LossOf(WorkloadSummary workload) => workload.Loss switch
    {
        null => "-",
        Loss.LaterWrites => Age.Span(TimeSpan.FromSeconds(workload.LossSeconds!.Value)),
        { } other => other.ToString().ToLowerInvariant(),
    };

    private static string ProofOf(WorkloadSummary workload, DateTimeOffset now) => workload switch
    {
        { Loss: null } => "-",
        { Drill.ProvenTime: { } proven } => StoredTime.IsAhead(proven, now) ? "unknown" : $"{Age.Span(now - proven)} old",
        _ => "none",
    };

    private static void Line(IAnsiConsole console, string text, Style? style = null)
    {
        console.Write(SafeText.Of(text, style));
        console.WriteLine();
    }
}
