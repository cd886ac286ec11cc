using System.Collections;

namespace Colo.Contracts;

/// <summary>A node that may use the volume.</summary>
public sealed record VolumeConsumer(string Node, long Token, ConsumerAccess Access)
{
    /// <summary>Name of the node.</summary>
    public string Node { get; init; } = Node;

    /// <summary>The revision of the record at the grant. The primary rejects a connection with another token.</summary>
    public long Token { get; init; } = Token;

    /// <summary>Shared lets a second node use the volume at the same time.</summary>
    public ConsumerAccess Access { get; init; } = Access;
}

/// <summary>An immutable list in a fixed order that compares by value, so that <see cref="VolumeRecord"/> does too.</summary>
internal sealed class ConsumerList(IEnumerable<VolumeConsumer> consumers) : IReadOnlyList<VolumeConsumer>
{
    private readonly List<VolumeConsumer> sorted = [.. consumers.OrderBy(c => c?.Token).ThenBy(c => c?.Node, StringComparer.Ordinal)];

    public int Count => sorted.Count;

    public VolumeConsumer this[int index] => sorted[index];

    public IEnumerator<VolumeConsumer> GetEnumerator() => sorted.GetEnumerator();

    IEnumerator IEnumerable.GetEnumerator() => GetEnumerator();

    public override bool Equals(object? obj) => obj is ConsumerList other && sorted.SequenceEqual(other.sorted);

    public override int GetHashCode() => sorted.Aggregate(0, HashCode.Combine);

    public override string ToString() => $"[{string.Join(", ", sorted)}]";
}
