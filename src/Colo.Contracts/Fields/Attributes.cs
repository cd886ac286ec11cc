using System.Text.RegularExpressions;

namespace Colo.Contracts;

/// <summary>A limit of one field, as a check in C# and in the form that the API server enforces.</summary>
/// <param name="Allowed">Completes the sentence "must be ...".</param>
/// <param name="Nearest">Returns an allowed value for one that breaks the limit.</param>
public sealed record FieldLimit(string Allowed, Func<object, bool> Holds, Func<object, object?> Nearest, bool ForNewVolumes)
{
    public string Message => "must be " + Allowed;

    /// <summary>Keywords for the OpenAPI schema of the field. A keyword with a null value is left out.</summary>
    public IReadOnlyList<(string Name, object? Value)> Keywords { get; init; } = [];

    /// <summary>The keywords belong to the schema of the list's items.</summary>
    public bool IsForItems { get; init; }

    /// <summary>The CEL rule, in which <c>self</c> is the field's scope. Null if <see cref="Keywords"/> express the limit.</summary>
    public string? Cel { get; init; }
}

[AttributeUsage(AttributeTargets.Property, AllowMultiple = true)]
public abstract class LimitAttribute : Attribute
{
    /// <summary>Set this if the limit is added to a released field. An existing volume that breaks the limit then keeps working.</summary>
    public bool ForNewVolumes { get; set; }

    internal abstract FieldLimit ApplyTo(SpecField field);
}

/// <summary>Inclusive bounds of an integer, a duration or a quantity, spelled as in a manifest.</summary>
[AttributeUsage(AttributeTargets.Property, AllowMultiple = true)]
public sealed class BoundsAttribute : LimitAttribute
{
    public string? Min { get; set; }

    public string? Max { get; set; }

    /// <summary>The special meaning of 0, such as "never". If this is set, 0 is allowed even if it is below <see cref="Min"/>.</summary>
    public string? Zero { get; set; }

    internal override FieldLimit ApplyTo(SpecField field)
    {
        (IComparable? min, IComparable? max, IComparable? zero) = (Parse(Min), Parse(Max), Parse(Zero is null ? null : "0"));
        FieldLimit limit = new(
            Describe(),
            value => value.Equals(zero) || !(min?.CompareTo(value) > 0 || max?.CompareTo(value) < 0),
            value => max?.CompareTo(value) < 0 ? max : min,
            ForNewVolumes);

        // A schema can bound only plain numbers, and cannot leave a gap above 0.
        return field.Type.IsPrimitive && (Zero is null || Min == "0")
            ? limit with { Keywords = [("minimum", min), ("maximum", max)] }
            : limit with { Cel = Cel.InBounds(field, Min, Max, orZero: Zero is not null) };

        IComparable? Parse(string? text) =>
            text is null ? null
            : field.TryParse(text, out object? value, out string error) ? (IComparable)value
            : throw new InvalidOperationException($"bounds of spec.{field.Path}: {error}");
    }

    private string Describe() => (Zero is null ? "" : $"0 ({Zero}) or ") + (Min, Max) switch
    {
        ("0", null) when Zero is not null => "more",
        (_, null) => $"at least {Min}",
        (null, _) => $"at most {Max}",
        _ => $"from {Min} to {Max}",
    };
}

/// <summary>Length and form of a string. Every string needs a maximum length, or the API server finds CEL rules too costly.</summary>
/// <remarks>On a list of strings, the limit applies to each item.</remarks>
[AttributeUsage(AttributeTargets.Property)]
public sealed class TextAttribute(int maxLength) : LimitAttribute
{
    public int MaxLength => maxLength;

    public int MinLength { get; set; }

    /// <summary>A regular expression from ^ to $ that both .NET and Go understand.</summary>
    public string? Pattern { get; set; }

    /// <summary>Describes the pattern to users. It completes the sentence "must be ...".</summary>
    public string? Allowed { get; set; }

    internal override FieldLimit ApplyTo(SpecField field)
    {
        // In .NET, $ also matches before a final line break.
        Lazy<Regex> pattern = new(() => new(Pattern + @"\z", RegexOptions.ExplicitCapture));
        string allowed = Allowed ?? $"{MinLength} to {MaxLength} characters long";
        return new(field.IsTextList ? "a list in which each entry is " + allowed : allowed, Holds, _ => field.Default, ForNewVolumes)
        {
            IsForItems = field.IsTextList,
            Keywords = [("minLength", MinLength > 0 ? MinLength : null), ("maxLength", MaxLength), ("pattern", Pattern)],
        };

        bool Holds(object value) => (value as IEnumerable<string> ?? [(string)value]).All(text =>
            CountCharacters(text) is int count && count >= MinLength && count <= MaxLength && pattern.Value.IsMatch(text));
    }

    /// <summary>Counts code points, as the API server does.</summary>
    internal static int CountCharacters(string text) => text.EnumerateRunes().Count();
}

[AttributeUsage(AttributeTargets.Property)]
public sealed class MapAttribute(int maxEntries, int maxValueLength) : LimitAttribute
{
    public int MaxEntries => maxEntries;

    public int MaxValueLength => maxValueLength;

    internal override FieldLimit ApplyTo(SpecField field) => new(
        $"at most {MaxEntries} entries with values of at most {MaxValueLength} characters",
        value => value is IReadOnlyDictionary<string, string> map
            && map.Count <= MaxEntries && map.Values.All(v => TextAttribute.CountCharacters(v) <= MaxValueLength),
        _ => field.Default,
        ForNewVolumes)
    {
        Keywords = [("additionalProperties", new { type = "string", maxLength = MaxValueLength }), ("maxProperties", MaxEntries)],
    };
}

/// <summary>Length of a list. Every list needs a maximum, or the API server finds CEL rules too costly.</summary>
[AttributeUsage(AttributeTargets.Property)]
public sealed class ItemsAttribute : LimitAttribute
{
    public int Min { get; set; }

    public int Max { get; set; }

    internal override FieldLimit ApplyTo(SpecField field) => new(
        $"a list of {Min} to {Max} entries",
        value => ((IReadOnlyList<object>)value).Count is var count && count >= Min && count <= Max,
        _ => field.Default,
        ForNewVolumes)
    {
        Keywords = [("minItems", Min > 0 ? Min : null), ("maxItems", Max)],
    };
}

[AttributeUsage(AttributeTargets.Property)]
public sealed class ImmutableAttribute : Attribute;
