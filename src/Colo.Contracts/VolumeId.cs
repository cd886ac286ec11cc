namespace Colo.Contracts;

/// <summary>The owner of a replica. Only all three parts together give access to it. Any agent can find the record with them.</summary>
/// <param name="Uid">A <see cref="ReplicatedVolume.DataUid"/>.</param>
public sealed record VolumeId(string Namespace, string Name, string Uid)
{
    /// <summary>The gRPC header in which a call to an agent names the volumes for which it is made, separated by commas.</summary>
    public const string Header = "colo-volumes";

    private const int MaxNameLength = 253;
    private const int MaxUidLength = 63;

    /// <summary>The subject in the certificate of the volume's guests.</summary>
    public string Subject => $"{Name}.{Namespace}";

    /// <summary>Parses NAMESPACE/NAME/UID. A namespace has no dot, so that two volumes never have the same subject.</summary>
    public static VolumeId? Parse(string text) =>
        text.Split('/') is [var space, var name, var uid]
        && IsLabel(space, MaxNameLength) && name.Length <= MaxNameLength && name.Split('.').All(part => IsLabel(part, MaxNameLength))
        && IsLabel(uid, MaxUidLength)
            ? new(space, name, uid)
            : null;

    /// <summary>True if something with this UID and these names belongs to another volume. A damaged replica has no name.</summary>
    public bool IsForeign(string space, string name) => name.Length > 0 && (space != Namespace || name != Name);

    /// <summary>Does not name the other volume, because a tenant may read it.</summary>
    public string RefusalOn(string node) => $"node {node} has no replica of {Namespace}/{Name}. Another volume has its UID there";

    public override string ToString() => $"{Namespace}/{Name}/{Uid}";

    private static bool IsLabel(string text, int maxLength) =>
        text.Length > 0 && text.Length <= maxLength && !text.AsSpan().ContainsAnyExcept("abcdefghijklmnopqrstuvwxyz0123456789-");
}
