using System.Globalization;

namespace Colo.Agent.Volumes;

/// <summary>A volume as a guest names it. Any agent can find the record with it.</summary>
internal sealed record GuestVolume(string Namespace, string Name, string Uid)
{
    private const int MaxNameLength = 253;
    private const int MaxUidLength = 63;

    /// <summary>The subject in the certificate of the volume's guests.</summary>
    public string Subject => $"{Name}.{Namespace}";

    /// <summary>Parses NAMESPACE/NAME/UID. A namespace has no dot, so that two volumes never have the same subject.</summary>
    public static GuestVolume? Parse(string export) =>
        export.Split('/') is [var space, var name, var uid]
        && IsLabel(space, MaxNameLength) && name.Length <= MaxNameLength && name.Split('.').All(part => IsLabel(part, MaxNameLength))
        && IsLabel(uid, MaxUidLength)
            ? new(space, name, uid)
            : null;

    private static bool IsLabel(string text, int maxLength) =>
        text.Length > 0 && text.Length <= maxLength && !text.AsSpan().ContainsAnyExcept("abcdefghijklmnopqrstuvwxyz0123456789-");
}

internal readonly record struct PrimaryTerm(string Node, long Term);

internal enum GuestPurpose
{
    Open,

    /// <summary>Like Open, but the volume must be served over TCP.</summary>
    OpenOverTcp,

    /// <summary>The connection had a link before, so it needs to know which writes the primary has recovered.</summary>
    Resume,
}

/// <summary>The primary that one connection of a guest wants to use.</summary>
/// <param name="Node">The node to which the guest is connected.</param>
/// <param name="Connection">A random ID. A link replaces the former link of the same connection.</param>
/// <param name="Group">See <see cref="GuestEndpoint.Group"/>.</param>
internal sealed record GuestTarget(GuestVolume Volume, PrimaryTerm Primary, string Node, long Connection, long Group, GuestPurpose Purpose)
{
    private const string Prefix = "guest";

    /// <summary>The name of the export on the primary's replication listener.</summary>
    public string ExportName => string.Create(
        CultureInfo.InvariantCulture,
        $"{Prefix}/{Volume.Namespace}/{Volume.Name}/{Volume.Uid}/{Primary.Term}/{Node}/{Connection}/{Group}/{Purpose}");

    public static GuestTarget? Parse(string export, string primary) =>
        export.Split('/') is [Prefix, var space, var name, var uid, var term, { Length: > 0 } node, var connection, var group, var why]
        && (Number(term), Number(connection), Number(group)) is ({ } t, { } c, { } g)
        && Enum.TryParse(why, out GuestPurpose purpose) && Enum.IsDefined(purpose)
            ? new(new(space, name, uid), new(primary, t), node, c, g, purpose)
            : null;

    private static long? Number(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;
}
