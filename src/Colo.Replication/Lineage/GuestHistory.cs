using System.Globalization;

namespace Colo.Replication;

/// <summary>Orders the connections of a volume's guests. The primary issues it when a connection opens, and it never changes.</summary>
/// <param name="Number">Rises within a term, also across a restart of the primary. It does not depend on a clock.</param>
/// <param name="Token">The fencing token that the guest gave in its export name, or 0.</param>
public readonly record struct GuestTicket(long Term, long Number, long Token = 0)
{
    public bool IsNewerThan(GuestTicket other) => Term != other.Term ? Term > other.Term : Number > other.Number;

    public override string ToString() => Token == 0
        ? string.Create(CultureInfo.InvariantCulture, $"{Term}-{Number}")
        : string.Create(CultureInfo.InvariantCulture, $"{Term}-{Number}-{Token}");

    public static GuestTicket? Parse(string text) => text.Split('-').Select(ParseNumber).ToArray() switch
    {
        [{ } term, { } number] => new(term, number),
        [{ } term, { } number, { } token] => new(term, number, token),
        _ => null,
    };

    private static long? ParseNumber(string text) =>
        long.TryParse(text, NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : null;
}

/// <summary>A connection that has changed the disk, and the node to which its guest is connected.</summary>
public sealed record WritingGuest(string Node, GuestTicket Ticket);

/// <summary>Says which guests have a successor. Both copies store it. See Colo.Agent/Volumes/Guests/README.md.</summary>
/// <param name="Newest">The newest connection that has changed the disk.</param>
/// <param name="OfOtherNode">The newest of all other nodes. So for every node, one of the two is the newest of the other nodes.</param>
/// <param name="Token">The highest fencing token of a connection that has sent a request.</param>
public readonly record struct GuestHistory(WritingGuest? Newest, WritingGuest? OfOtherNode, long Token)
{
    /// <summary>
    /// All consumers with a lower token are revoked, even if a restored record names them. The first guest after a fill sets it to the
    /// record's revision. So a value above 0 also shows that the disk has been used.
    /// </summary>
    public long RevokedBelow { get; init; }

    /// <summary>The primary VM continues without the secondary VM or the target of this token. None up to it may take over.</summary>
    public long DroppedFollower { get; init; }

    public bool Supersedes(string node, GuestTicket ticket) =>
        (ticket.Token > 0 && ticket.Token < Token) || Replaces(Newest, node, ticket) || Replaces(OfOtherNode, node, ticket);

    public GuestHistory With(GuestHistory other)
    {
        WritingGuest[] newest =
        [
            .. new[] { Newest, OfOtherNode, other.Newest, other.OfOtherNode }.OfType<WritingGuest>()
                .OrderByDescending(guest => (guest.Ticket.Term, guest.Ticket.Number)).DistinctBy(guest => guest.Node),
        ];
        return new(newest.ElementAtOrDefault(0), newest.ElementAtOrDefault(1), Math.Max(Token, other.Token))
        {
            RevokedBelow = Math.Max(RevokedBelow, other.RevokedBelow),
            DroppedFollower = Math.Max(DroppedFollower, other.DroppedFollower),
        };
    }

    /// <summary>Between different tokens, the order of the connections does not count.</summary>
    private static bool Replaces(WritingGuest? writer, string node, GuestTicket ticket) =>
        writer is not null && writer.Node != node && writer.Ticket.IsNewerThan(ticket)
        && !(writer.Ticket.Token > 0 && writer.Ticket.Token < ticket.Token);
}
