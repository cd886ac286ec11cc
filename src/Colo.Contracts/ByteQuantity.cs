using System.Diagnostics.CodeAnalysis;
using System.Globalization;
using System.Text.Json;
using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>
/// A non-negative number of bytes in the notation of Kubernetes: <c>20Gi</c>, <c>1.5G</c>, <c>4096</c>. A fraction of a byte is rounded
/// up, as in Kubernetes.
/// </summary>
[JsonConverter(typeof(ByteQuantityJsonConverter))]
public readonly record struct ByteQuantity : IComparable<ByteQuantity>, IComparable
{
    public const string Allowed = "a whole number of bytes, or a number with Ki, Mi, Gi, Ti, Pi, k, M, G, T or P, such as 20Gi";

    /// <summary>
    /// The pattern for the CRD. Every match fits 63 bits, so <see cref="TryParse"/> can read any value that the API server stores. The
    /// operator could never process an object that it cannot read.
    /// </summary>
    public const string Pattern =
        @"^([0-9]{1,18}|[0-9]{1,15}(\.[0-9]{1,9})?(Ki|k)|[0-9]{1,12}(\.[0-9]{1,9})?(Mi|M)|[0-9]{1,9}(\.[0-9]{1,9})?(Gi|G)"
        + @"|[0-9]{1,6}(\.[0-9]{1,9})?(Ti|T)|[0-9]{1,3}(\.[0-9]{1,9})?(Pi|P))$";

    /// <summary>Maximum of a JSON number. It is a power of two, so that tools that read it as a float do not change it.</summary>
    public const long MaxPlainBytes = 1L << 59;

    // Longest suffix first: "Ki" must not be read as an unknown "i" behind "K".
    private static readonly (string Suffix, long Factor)[] Suffixes =
    [
        ("Ki", 1L << 10), ("Mi", 1L << 20), ("Gi", 1L << 30), ("Ti", 1L << 40), ("Pi", 1L << 50),
        ("k", 1_000), ("M", 1_000_000), ("G", 1_000_000_000), ("T", 1_000_000_000_000), ("P", 1_000_000_000_000_000),
    ];

    public ByteQuantity(long bytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(bytes);
        Bytes = bytes;
    }

    public long Bytes { get; }

    public static bool operator <(ByteQuantity left, ByteQuantity right) => left.Bytes < right.Bytes;

    public static bool operator >(ByteQuantity left, ByteQuantity right) => left.Bytes > right.Bytes;

    public static bool operator <=(ByteQuantity left, ByteQuantity right) => left.Bytes <= right.Bytes;

    public static bool operator >=(ByteQuantity left, ByteQuantity right) => left.Bytes >= right.Bytes;

    public static ByteQuantity FromGibibytes(long gibibytes) => new(checked(gibibytes << 30));

    public static bool TryParse([NotNullWhen(true)] string? text, out ByteQuantity quantity)
    {
        quantity = default;
        if (string.IsNullOrEmpty(text))
        {
            return false;
        }

        (string suffix, long factor) = Suffixes.FirstOrDefault(unit => text.EndsWith(unit.Suffix, StringComparison.Ordinal), ("", 1));
        string number = text[..^suffix.Length];
        NumberStyles style = factor == 1 ? NumberStyles.None : NumberStyles.AllowDecimalPoint;
        if (!decimal.TryParse(number, style, CultureInfo.InvariantCulture, out decimal value) || value > long.MaxValue / factor)
        {
            return false;
        }

        quantity = new ByteQuantity((long)decimal.Ceiling(value * factor));
        return true;
    }

    public int CompareTo(ByteQuantity other) => Bytes.CompareTo(other.Bytes);

    int IComparable.CompareTo(object? obj) => obj is null ? 1 : CompareTo((ByteQuantity)obj);

    public override string ToString()
    {
        long bytes = Bytes;
        (string suffix, long factor) =
            Suffixes.LastOrDefault(unit => unit.Suffix.EndsWith('i') && bytes != 0 && bytes % unit.Factor == 0, ("", 1));
        return (bytes / factor).ToString(CultureInfo.InvariantCulture) + suffix;
    }

    public string ToDisplayString()
    {
        string[] units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
        double value = Bytes;
        int unit = 0;
        while (value >= 1024 && unit < units.Length - 1)
        {
            value /= 1024;
            unit++;
        }

        return value.ToString(unit == 0 || value >= 100 ? "0" : "0.0", CultureInfo.InvariantCulture) + " " + units[unit];
    }
}

internal sealed class ByteQuantityJsonConverter : JsonConverter<ByteQuantity>
{
    public override ByteQuantity Read(ref Utf8JsonReader reader, Type typeToConvert, JsonSerializerOptions options)
    {
        // The API server returns a quantity as it was given, either as a string or as a number.
        string? text = reader.TokenType == JsonTokenType.Number
            ? reader.GetInt64().ToString(CultureInfo.InvariantCulture)
            : reader.GetString();
        return ByteQuantity.TryParse(text, out ByteQuantity quantity)
            ? quantity
            : throw new JsonException($"'{text}' is not a quantity: {ByteQuantity.Allowed}");
    }

    public override void Write(Utf8JsonWriter writer, ByteQuantity value, JsonSerializerOptions options) =>
        writer.WriteStringValue(value.ToString());
}
