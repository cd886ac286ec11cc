using System.Globalization;
using Colo.Chaos.Checks;
using Colo.Chaos.Faults;
using Colo.Chaos.World;
using Spectre.Console;

namespace Colo.Chaos;

/// <summary>The statistics and failures of a run.</summary>
internal sealed class Report
{
    private readonly List<TimeSpan> silences = [];
    private readonly List<TimeSpan> heals = [];
    private readonly List<(string What, string Value)> figures = [];
    private int switchoverRounds;

    public List<string> Failures { get; } = [];

    /// <summary>The run was interrupted. The unfinished round does not count.</summary>
    public bool IsStopped { get; set; }

    /// <summary>The last round that started.</summary>
    public int Round { get; set; }

    public int Rounds => silences.Count;

    public int OverlaysChecked { get; set; }

    public long Terms { get; private set; }

    public int MovedRounds { get; private set; }

    public void RoundEnded(TimeSpan silence, TimeSpan heal, ObservedStatus before, ObservedStatus after, bool hadSwitchover)
    {
        silences.Add(silence);
        heals.Add(heal);
        Terms += after.Term - before.Term;
        MovedRounds += before.Primary != after.Primary ? 1 : 0;
        switchoverRounds += hadSwitchover ? 1 : 0;
    }

    public void Count(ChaosPlan plan, Guests guests, Injector injector, RecordWatch watch, TimeSpan time)
    {
        Add("rounds", $"{Rounds} in {time.TotalMinutes:0.0} min");
        foreach ((FaultKind kind, int count) in injector.Counts.OrderBy(c => c.Key))
        {
            Add($"fault: {kind}", $"{count}");
        }

        Add("faults in all", $"{injector.Counts.Values.Sum()}");
        Add("writes acknowledged", $"{guests.Writes}");
        Add("reads checked, flushes", $"{guests.Reads}, {guests.Flushes}");
        Add("terms begun: by failovers, by switchovers", $"{Terms - watch.Switchovers}, {watch.Switchovers}");
        Add("moves of the primary that guests saw", $"{guests.Moves}");
        Add("rounds with a switchover request", $"{switchoverRounds}");
        Add("longest silence of a round: median, worst", $"{Median(silences):0.0} s, {Worst(silences):0.0} s");
        Add("Protected after the last heal: median, worst", $"{Median(heals):0.0} s, {Worst(heals):0.0} s");
        Add("slots compared with the journal", $"{(long)Rounds * guests.Journal.Slots}");
        Add("pairs of disks compared byte by byte", $"{Rounds * (plan.Replicas - 1)}");
        Add("overlays checked by qemu-img", $"{OverlaysChecked}");
        Add("checks made", $"{Rounds} times each of {RoundChecks.Names.Count}");
    }

    public void Print(IAnsiConsole console)
    {
        Table table = new Table().Title("chaos").AddColumns("what", "figure");
        foreach ((string what, string value) in figures)
        {
            table.AddRow(what, value);
        }

        console.Write(table);
        console.WriteLine("checked each round: " + string.Join("; ", RoundChecks.Names));
    }

    private void Add(string what, FormattableString value) => figures.Add((what, value.ToString(CultureInfo.InvariantCulture)));

    private static double Worst(List<TimeSpan> times) => times.Count == 0 ? 0 : times.Max().TotalSeconds;

    private static double Median(List<TimeSpan> times) => times.Count == 0 ? 0 : times.Order().ElementAt(times.Count / 2).TotalSeconds;
}
