using System.Globalization;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Fronts;

/// <summary>The export name that a guest asks for. It may end with @TOKEN.</summary>
/// <param name="Token">The guest's fencing token, or 0.</param>
public readonly record struct GuestExportName(string Disk, long Token, GuestKind Kind = GuestKind.Ordinary)
{
    /// <summary>An invalid token stays part of the name, so that no disk is found.</summary>
    public static GuestExportName Parse(string name) =>
        name.Split('@') is [var disk, var text] && GuestTarget.Number(text) is > 0 and { } token ? Of(disk, token) : new(name, 0);

    public GuestPurpose Purpose => Kind switch
    {
        GuestKind.Ordinary => GuestPurpose.Open,
        GuestKind.Drop => GuestPurpose.DropFollower,
        GuestKind.Incoming => GuestPurpose.OpenIncoming,
        GuestKind.Handover => GuestPurpose.HandOver,
        GuestKind.Arrival => GuestPurpose.AwaitHandOver,
        _ => GuestPurpose.OpenAfterTakeover,
    };

    public (GuestTicket Ticket, bool HasChanged) AsNewConnection => (new(0, 0, Token), false);

    private static GuestExportName Of(string disk, long token) => disk.Split('/') switch
    {
        [var uid, "trigger"] => new(uid, token, GuestKind.Trigger),
        [var uid, "secondary"] => new(uid, token, GuestKind.Secondary),
        [var uid, "takeover"] => new(uid, token, GuestKind.Takeover),
        [var uid, "drop"] => new(uid, token, GuestKind.Drop),
        [var uid, "incoming"] => new(uid, token, GuestKind.Incoming),
        [var uid, "handover"] => new(uid, token, GuestKind.Handover),
        [var uid, "arrival"] => new(uid, token, GuestKind.Arrival),
        _ => new(disk, token),
    };
}

/// <summary>All but the first are exports for a secondary VM or the target of a migration. They need a token.</summary>
public enum GuestKind
{
    Ordinary,

    Trigger,

    Secondary,

    Takeover,

    Drop,

    Incoming,

    Handover,
    Arrival,
}

public enum GuestPurpose
{
    Open,

    /// <summary>Like Open, but the volume must be served over TCP.</summary>
    OpenOverTcp,

    /// <summary>The connection had a link before, so it needs to know which writes the primary has recovered.</summary>
    Resume,

    /// <summary>Like Open, but the guest's token must be the highest one already.</summary>
    OpenAfterTakeover,

    /// <summary>Only ends the secondary VM or the migration's target with the given token. The link carries no request.</summary>
    DropFollower,

    /// <summary>Like Open, but the link shows whether the disk was handed over to the guest's token.</summary>
    OpenIncoming,

    /// <summary>Only makes the given token the highest one, unless it was dropped. The link carries no request.</summary>
    HandOver,

    /// <summary>Like HandOver, but only after another connection has begun that.</summary>
    AwaitHandOver,
}

/// <summary>The primary that one connection of a guest wants to use.</summary>
/// <param name="Node">The node to which the guest is connected.</param>
/// <param name="Connection">A random ID. A link replaces the former link of the same connection.</param>
/// <param name="Group">See <see cref="GuestEndpoint.Group"/>.</param>
public sealed record GuestTarget(VolumeId Volume, PrimaryTerm Primary, string Node, long Connection, long Group, GuestPurpose Purpose)
{
    private const string Prefix = "guest";

    /// <summary>The ticket of a connection that resumes. For a new connection, only its token is set.</summary>
    public GuestTicket Ticket { get; init; }

    /// <summary>The connection has changed the disk. The primary may not know that, if it is a new one.</summary>
    public bool HasChanged { get; init; }

    /// <summary>The name of the export on the primary's replication listener.</summary>
    public string ExportName => string.Create(
        CultureInfo.InvariantCulture,
        $"{Prefix}/{Volume.Namespace}/{Volume.Name}/{Volume.Uid}/{Primary.Term}/{Node}/{Connection}/{Group}/{Purpose}")
        + $"/{Ticket}/{HasChanged}";

    public static GuestTarget? Parse(string export, string primary) =>
        export.Split('/') is
        [
            Prefix, var space, var name, var uid, var term, { Length: > 0 } node, var connection, var group, var why,
            var ticketText, var changed
        ]
        && GuestTicket.Parse(ticketText) is { } ticket && bool.TryParse(changed, out bool hasChanged)
        && (Number(term), Number(connection), Number(group)) is ({ } t, { } c, { } g)
        && Enum.TryParse(why, out GuestPurpose purpose) && Enum.IsDefined(purpose)
            ? new(new(space, name, uid), new(primary, t), node, c, g, purpose) { Ticket = ticket, HasChanged = hasChanged }
            : null;

    public static long? Number(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;
}
