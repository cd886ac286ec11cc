namespace Colo.Simulation.Engine;

/// <summary>Seeded random numbers (SplitMix64). Each purpose has its own sequence, so its draws do not affect other purposes.</summary>
internal sealed class Dice(ulong seed, bool isSteady = false)
{
    private ulong state = seed;

    /// <summary>Gives every delay of one kind the same length, and lets no chance happen.</summary>
    public static Dice Steady { get; } = new(0, isSteady: true);

    public static Dice For(long seed, string purpose)
    {
        // FNV-1a gives the same hash in every process, unlike string.GetHashCode.
        ulong hash = 14695981039346656037;
        foreach (char letter in purpose)
        {
            hash = (hash ^ letter) * 1099511628211;
        }

        return new Dice(hash ^ ((ulong)seed * 0x9E3779B97F4A7C15));
    }

    public ulong Next()
    {
        state += 0x9E3779B97F4A7C15;
        ulong mixed = state;
        mixed = (mixed ^ (mixed >> 30)) * 0xBF58476D1CE4E5B9;
        mixed = (mixed ^ (mixed >> 27)) * 0x94D049BB133111EB;
        return mixed ^ (mixed >> 31);
    }

    /// <summary>0 to <paramref name="below"/> - 1.</summary>
    public int Below(int below) => isSteady ? 0 : (int)(Next() % (ulong)below);

    public bool Chance(double of) => !isSteady && (Next() >> 11) * (1.0 / (1UL << 53)) < of;

    public TimeSpan Between(TimeSpan least, TimeSpan most) =>
        isSteady ? most : least + TimeSpan.FromTicks((long)(Next() % (ulong)((most - least).Ticks + 1)));

    public T Pick<T>(IReadOnlyList<T> of) => of[Below(of.Count)];
}
