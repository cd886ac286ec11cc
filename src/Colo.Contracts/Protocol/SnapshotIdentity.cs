using System.Globalization;

namespace Colo.Contracts;

public sealed partial class SnapshotIdentity
{
    /// <summary>The number of a snapshot must fit into the offset of an NBD request, which is signed here.</summary>
    public static string IdOf(long number) => (number & long.MaxValue).ToString("x16", CultureInfo.InvariantCulture);

    /// <summary>An ID becomes part of file names and export names.</summary>
    public static bool IsId(string? text) => text is { Length: 16 } && text[0] <= '7' && text.All(char.IsAsciiHexDigitLower);

    /// <summary>The size may be 0, because the agent sets it. The time is before the year 3000.</summary>
    public bool IsValid => IsId(Id) && (IsTemporary || VolumeRules.IsName(Owner))
        && this is { TimeUnixMilliseconds: >= 0 and < 32_500_000_000_000, SizeBytes: >= 0 and <= VolumeRules.MaxSizeBytes };

    public bool IsTemporary => Owner.Length == 0;

    public long Number => long.Parse(Id, NumberStyles.HexNumber, CultureInfo.InvariantCulture);

    /// <summary>A disk only grows. So the size orders snapshots more reliably than the clocks of several operators do.</summary>
    public (long SizeBytes, long Time) Order => (SizeBytes, TimeUnixMilliseconds);

    public bool IsNewerThan(SnapshotIdentity other) => Order.CompareTo(other.Order) > 0;
}
