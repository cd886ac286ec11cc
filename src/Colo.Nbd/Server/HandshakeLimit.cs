namespace Colo.Nbd.Server;

/// <summary>
/// Connections that are in their handshake, perhaps of several servers. Their peers have proved nothing yet, and each takes a thread. So a new connection is
/// never refused for their sake: it replaces the oldest of them. Otherwise silent connections would keep out a peer with a certificate that has the same
/// address. Any thread.
/// </summary>
/// <param name="most">In all; far more than are in a handshake of milliseconds at the same time.</param>
public sealed class HandshakeLimit(int most = 256)
{
    private readonly Lock gate = new();

    /// <summary>The oldest first.</summary>
    private readonly List<Place> places = [];

    private sealed record Place(object Origin, Action Abort);

    /// <param name="server">To which the connection belongs.</param>
    /// <param name="origin">The address of the peer; the server, if it listens on a unix socket.</param>
    /// <param name="mostOfOrigin">It may have so many.</param>
    /// <param name="abort">Ends this connection if another one takes its place.</param>
    /// <param name="hasReplaced">It replaced another one.</param>
    /// <returns>Call it when the handshake is over, however it ended.</returns>
    internal Action Enter(object origin, int mostOfOrigin, Action abort, out bool hasReplaced)
    {
        Place entered = new(origin, abort);
        Place? replaced;
        lock (gate)
        {
            replaced = places.Count(p => p.Origin.Equals(origin)) >= mostOfOrigin ? places.Find(p => p.Origin.Equals(origin))
                : places.Count >= most ? OldestOfLargest(places)
                : null;
            places.Add(entered);
            places.Remove(replaced!);
        }

        replaced?.Abort();
        hasReplaced = replaced is not null;
        return () => Leave(entered);
    }

    private static Place? OldestOfLargest(IEnumerable<Place> of) => of.GroupBy(p => p.Origin).MaxBy(g => g.Count())?.First();

    private void Leave(Place place)
    {
        lock (gate)
        {
            places.Remove(place);
        }
    }
}
