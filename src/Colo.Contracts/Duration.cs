using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization;
using System.Text.RegularExpressions;

namespace Colo.Contracts;

/// <summary>A non-negative duration in the notation of Go's time.ParseDuration: <c>30s</c>, <c>1h30m</c>, <c>500ms</c>.</summary>
[JsonConverter(typeof(DurationJsonConverter))]
public readonly partial record struct Duration : IComparable<Duration>, IComparable
{
    public const string Allowed = "a number with h, m, s or ms, or several of them, such as 30s, 500ms or 1h30m";

    /// <summary>The pattern for the CRD. Every match is below <see cref="Longest"/>, so every stored value can be parsed.</summary>
    public const string Pattern =
        @"^(0|([0-9]{1,5}(\.[0-9]{1,6})?h|[0-9]{1,7}(\.[0-9]{1,6})?m|[0-9]{1,9}(\.[0-9]{1,6})?s|[0-9]{1,12}(\.[0-9]{1,6})?ms){1,4})$";

    /// <summary>This limit keeps sums of durations within a TimeSpan.</summary>
    private static readonly TimeSpan Longest = TimeSpan.FromDays(200 * 365);

    public Duration(TimeSpan value)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(value, TimeSpan.Zero);
        Value = value;
    }

    public TimeSpan Value { get; }

    [GeneratedRegex(@"\A((?<number>[0-9.]+)(?<unit>h|ms|m|s))+\z", RegexOptions.ExplicitCapture)]
    private static partial Regex Parts { get; }

    public static implicit operator TimeSpan(Duration duration) => duration.Value;

    public static bool operator <(Duration left, Duration right) => left.Value < right.Value;

    public static bool operator >(Duration left, Duration right) => left.Value > right.Value;

    public static bool operator <=(Duration left, Duration right) => left.Value <= right.Value;

    public static bool operator >=(Duration left, Duration right) => left.Value >= right.Value;

    public static Duration FromSeconds(double seconds) => new(TimeSpan.FromSeconds(seconds));

    public static bool TryParse([NotNullWhen(true)] string? text, out Duration duration)
    {
        duration = default;
        if (text == "0")
        {
            return true;
        }

        if (text is null || Parts.Match(text) is not { Success: true } parts)
        {
            return false;
        }

        decimal milliseconds = 0;
        foreach ((Capture digits, Capture unit) in parts.Groups["number"].Captures.Zip(parts.Groups["unit"].Captures))
        {
            if (!decimal.TryParse(digits.ValueSpan, NumberStyles.AllowDecimalPoint, CultureInfo.InvariantCulture, out decimal number)
                || number > (decimal)Longest.TotalMilliseconds)
            {
                return false;
            }

            milliseconds += number * unit.Value switch
            {
                "h" => 3_600_000,
                "m" => 60_000,
                "s" => 1_000,
                _ => 1,
            };
        }

        if (milliseconds > (decimal)Longest.TotalMilliseconds)
        {
            return false;
        }

        duration = new Duration(TimeSpan.FromTicks((long)(milliseconds * TimeSpan.TicksPerMillisecond)));
        return true;
    }

    public int CompareTo(Duration other) => Value.CompareTo(other.Value);

    int IComparable.CompareTo(object? obj) => obj is null ? 1 : CompareTo((Duration)obj);

    public override string ToString()
    {
        if (Value == TimeSpan.Zero)
        {
            return "0s";
        }

        double rest = Value.TotalMilliseconds - Math.Floor(Value.TotalSeconds) * 1000;
        return Part((long)Value.TotalHours, "h") + Part(Value.Minutes, "m") + Part(Value.Seconds, "s") + Part(rest, "ms");

        static string Part(double count, string unit) => count > 0 ? count.ToString("0.####", CultureInfo.InvariantCulture) + unit : "";
    }
}

internal sealed class DurationJsonConverter : JsonConverter<Duration>
{
    public override Duration Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options) =>
        Duration.TryParse(reader.GetString(), out Duration duration)
            ? duration
            : throw new JsonException($"not a duration: {Duration.Allowed}");

    public override void Write(Utf8JsonWriter writer, Duration value, JsonSerializerOptions options) =>
        writer.WriteStringValue(value.ToString());
}
