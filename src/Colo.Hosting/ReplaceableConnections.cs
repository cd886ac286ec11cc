using System.Net;

namespace Colo.Hosting;

/// <summary>
/// Limits unauthenticated connections. At the limit, a new connection replaces the oldest one of the client IP that has the most. So no
/// number of idle connections can lock out a probe. Thread-safe.
/// </summary>
public sealed class ReplaceableConnections(int most)
{
    private readonly Lock gate = new();

    /// <summary>The oldest first.</summary>
    private readonly List<Place> places = [];

    private sealed record Place(IPAddress? Address, Action Close);

    /// <param name="close">Called when this connection is replaced.</param>
    /// <returns>Call it when the connection has ended.</returns>
    public Action Enter(IPAddress? address, Action close)
    {
        Place entered = new(address, close);
        Place? replaced = null;
        lock (gate)
        {
            if (places.Count >= most)
            {
                replaced = places.GroupBy(p => p.Address).MaxBy(g => g.Count())!.First();
                places.Remove(replaced);
            }

            places.Add(entered);
        }

        replaced?.Close();
        return () => Leave(entered);
    }

    private void Leave(Place place)
    {
        lock (gate)
        {
            places.Remove(place);
        }
    }
}
