using System.Collections.ObjectModel;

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
internal sealed class ConsumerList(IEnumerable<VolumeConsumer> consumers)
    : ReadOnlyCollection<VolumeConsumer>([.. consumers.OrderBy(c => c?.Token).ThenBy(c => c?.Node, StringComparer.Ordinal)])
{
    public override bool Equals(object? obj) => obj is ConsumerList other && Items.SequenceEqual(other.Items);

    public override int GetHashCode() => Items.Aggregate(0, HashCode.Combine);

    public override string ToString() => $"[{string.Join(", ", Items)}]";
}
