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
