namespace Colo.Nbd.Server;

/// <summary>
/// Limits the unfinished handshakes of several servers, because each needs a thread. At the limit, a new connection replaces the oldest
/// one. Rejecting it instead would let idle, unauthenticated connections lock out a legitimate peer. Thread-safe.
/// </summary>
/// <param name="maxCount">Total limit. A handshake takes milliseconds, so normal use stays far below it.</param>
public sealed class HandshakeLimit(int maxCount = 256)
{
    private readonly Lock gate = new();

    private readonly List<Handshake> handshakes = [];

    private sealed record Handshake(object Origin, Action Abort);

    /// <param name="origin">The client's IP address, or the server if it listens on a unix socket.</param>
    /// <param name="abort">Closes this connection if a newer one replaces it.</param>
    /// <returns>An action to call when the handshake ends, successfully or not.</returns>
    internal Action Enter(object origin, int maxPerOrigin, Action abort, out bool hasReplaced)
    {
        Handshake entered = new(origin, abort);
        Handshake? replaced;
        lock (gate)
        {
            replaced = handshakes.Count(p => p.Origin.Equals(origin)) >= maxPerOrigin ? handshakes.Find(p => p.Origin.Equals(origin))
                : handshakes.Count >= maxCount ? OldestOfLargest(handshakes)
                : null;
            handshakes.Add(entered);
            handshakes.Remove(replaced!);
        }

        replaced?.Abort();
        hasReplaced = replaced is not null;
        return () => Leave(entered);
    }

    private static Handshake? OldestOfLargest(IEnumerable<Handshake> of) => of.GroupBy(p => p.Origin).MaxBy(g => g.Count())?.First();

    private void Leave(Handshake handshake)
    {
        lock (gate)
        {
            handshakes.Remove(handshake);
        }
    }
}
