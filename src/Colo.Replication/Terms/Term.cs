namespace Colo.Replication;

/// <summary>A number that rises with each change of primary, as in Raft. The default value, 0, precedes every real term.</summary>
public readonly record struct Term : IComparable<Term>
{
    public Term(long value)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(value, 1);
        Value = value;
    }

    public static Term None => default;

    public long Value { get; }

    public Term Next() => new(checked(Value + 1));

    public int CompareTo(Term other) => Value.CompareTo(other.Value);

    public static bool operator <(Term left, Term right) => left.Value < right.Value;

    public static bool operator >(Term left, Term right) => left.Value > right.Value;

    public static bool operator <=(Term left, Term right) => left.Value <= right.Value;

    public static bool operator >=(Term left, Term right) => left.Value >= right.Value;

    public override string ToString() => $"term {Value}";
}
