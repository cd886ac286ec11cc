namespace Colo.Simulation.Checks;

/// <summary>Counts faults, state transitions and checks.</summary>
internal sealed class Coverage
{
    private readonly Dictionary<string, long> counts = new(StringComparer.Ordinal);

    public IReadOnlyDictionary<string, long> Counts => counts;

    /// <summary>Called for each count. Some faults are triggered by it.</summary>
    public Action<string, long>? Counted { get; set; }

    public void Count(string what)
    {
        counts[what] = counts.GetValueOrDefault(what) + 1;
        Counted?.Invoke(what, counts[what]);
    }

    public void Add(Coverage other)
    {
        foreach ((string what, long count) in other.counts)
        {
            counts[what] = counts.GetValueOrDefault(what) + count;
        }
    }
}
