using System.Collections.ObjectModel;

namespace Colo.Contracts;

/// <summary>An immutable list that compares by value, so that the record that holds it does too.</summary>
public sealed class ValueList<T>(IEnumerable<T> items) : ReadOnlyCollection<T>([.. items])
{
    public override bool Equals(object? obj) => obj is ValueList<T> other && Items.SequenceEqual(other.Items);

    public override int GetHashCode() => Items.Aggregate(0, HashCode.Combine);

    public override string ToString() => $"[{string.Join(", ", Items)}]";
}
