using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using Colo.Contracts;

namespace Colo.Agent.Options;

/// <summary>How much a pool may promise, and how much of it must be free for that.</summary>
/// <param name="Ratio">The sum of the copies' sizes may be this multiple of the pool's size.</param>
public sealed record PoolLimits(double Ratio, double MinFreeShare, long MinFreeBytes)
{
    /// <summary>A higher ratio is a typing error, such as a percentage.</summary>
    public const int MaxRatio = 100;

    /// <summary>The same as in the alert ColoPoolNearlyFull.</summary>
    private const string ThinMinFree = "15%";

    public static PoolLimits FullReservation { get; } = new(1, 0, 0);

    public bool IsThin => Ratio > 1;

    /// <summary>Null stands for the default of each value.</summary>
    public static bool TryParse(
        string? ratio, string? minFree, [NotNullWhen(true)] out PoolLimits? limits, [NotNullWhen(false)] out string? fault)
    {
        (limits, fault) = (null, null);
        if (!TryParseNumber(ratio ?? "1", out double factor) || factor is < 1 or > MaxRatio)
        {
            fault = $"the ratio of overcommitment must be a number from 1 to {MaxRatio}, not '{ratio}'";
            return false;
        }

        string free = minFree ?? (factor > 1 ? ThinMinFree : "0");
        limits = free is [.. var number, '%'] && TryParseNumber(number, out double percent) && percent < 100 ? new(factor, percent / 100, 0)
            : ByteQuantity.TryParse(free, out ByteQuantity size) ? new(factor, 0, size.Bytes)
            : null;
        fault = limits is null ? $"the minimum of free space must be a size such as 50Gi, or a share below 100%, not '{free}'" : null;
        return limits is not null;
    }

    /// <summary>0 unless the pool is thin.</summary>
    public long CapacityOf(long totalBytes) => IsThin ? long.CreateSaturating(totalBytes * Ratio) : 0;

    public long MinFreeOf(long totalBytes) => MinFreeBytes + (long)(totalBytes * MinFreeShare);

    private static bool TryParseNumber(string text, out double number) =>
        double.TryParse(text, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out number) && double.IsFinite(number);
}
