namespace Colo.Replication;

/// <summary>
/// Identifies the content of a replica, like DRBD's data generation. A replica creates a new ID before it accepts writes that the other one
/// does not get. Replicas with the same ID hold the same data.
/// </summary>
public readonly record struct GenerationId(Guid Value)
{
    /// <summary>The disk is new, or its content is unknown.</summary>
    public static GenerationId None => default;

    public bool IsNone => Value == Guid.Empty;

    public static GenerationId New() => new(Guid.NewGuid());

    public override string ToString() => IsNone ? "none" : Value.ToString("N");
}
