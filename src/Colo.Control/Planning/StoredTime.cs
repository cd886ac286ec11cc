namespace Colo.Control;

/// <summary>A time that was stored while a clock was ahead must not delay work until that time comes.</summary>
public static class StoredTime
{
    /// <summary>The clocks of two healthy machines differ by less.</summary>
    private static readonly TimeSpan MaxSkew = TimeSpan.FromMinutes(5);

    public static bool IsAhead(DateTimeOffset? stored, DateTimeOffset now) => stored - now > MaxSkew;

    public static DateTimeOffset? UnlessAhead(DateTimeOffset? stored, DateTimeOffset now) => IsAhead(stored, now) ? null : stored;
}
