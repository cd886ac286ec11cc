using System.Globalization;
using Colo.Contracts;

namespace Colo.Fronts;

/// <summary>The disk that a guest has used. The guest's caches are valid only as long as that disk has lost no write.</summary>
/// <param name="Term">The term of its primary.</param>
/// <param name="Endpoint">The node to which the guest was connected.</param>
public sealed record GuestNote(PrimaryCache Cache, long Term, string Endpoint)
{
    public const string Overwritten = "a pod has used the volume, or it was reverted, while the guest was disconnected";

    public string Text => string.Create(CultureInfo.InvariantCulture, $"{Cache.Node}\n{Cache.Description}\n{Term}\n{Endpoint}\n");

    /// <summary>Null if it is no note. That of an older agent has no term, but its guest has used the term of its ticket.</summary>
    /// <exception cref="IOException">The description is invalid.</exception>
    public static GuestNote? Parse(string[] lines) =>
        lines is [var node, var description, .. var rest] && PrimaryCache.Parse(node, description) is { Ticket: { } ticket } cache
            ? rest is [var text, var endpoint] && GuestTarget.Number(text) is { } term
                ? new GuestNote(cache, term, endpoint)
                : new GuestNote(cache, ticket.Term, "")
            : null;

    /// <summary>Returns why the guest must not continue on the next disk, or null. A lost write cache takes a link that resumes.</summary>
    /// <param name="record">Of the next primary's term or a later one. Null if the term is the same.</param>
    public string? Objection(PrimaryTerm primary, PrimaryCache next, VolumeRecord? record) =>
        record?.RollbackTerm > Term || (primary.Term == Term && primary.Node != Cache.Node)
            ? "a failover may have discarded acknowledged writes"
        : next.WasOverwrittenSince(Cache) ? Overwritten
        : null;
}
