using System.Net;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Colo.Hosting;

/// <summary>
/// Limits unauthenticated connections. At the limit, a new connection replaces the oldest one of the client IP that has the most. So no
/// number of idle connections can lock out a probe. Thread-safe.
/// </summary>
public sealed class ReplaceableConnections(int most)
{
    private readonly Lock gate = new();

    /// <summary>The oldest first.</summary>
    private readonly List<(IPAddress? Address, ConnectionContext Connection)> places = [];

    /// <param name="close">Gets each connection that is replaced.</param>
    public void Limit(ListenOptions listen, Action<ConnectionContext> close) => listen.Use(next => async connection =>
    {
        if (Enter(connection) is { } replaced)
        {
            close(replaced);
        }

        try
        {
            await next(connection);
        }
        finally
        {
            Leave(connection);
        }
    });

    /// <summary>Call it when the peer has authenticated. Its connection then no longer counts, and is not replaced.</summary>
    public void Leave(ConnectionContext connection)
    {
        lock (gate)
        {
            places.RemoveAll(place => place.Connection == connection);
        }
    }

    private ConnectionContext? Enter(ConnectionContext connection)
    {
        lock (gate)
        {
            ConnectionContext? replaced =
                places.Count < most ? null : places.GroupBy(p => p.Address).MaxBy(g => g.Count())!.First().Connection;
            places.RemoveAll(place => place.Connection == replaced);
            places.Add(((connection.RemoteEndPoint as IPEndPoint)?.Address, connection));
            return replaced;
        }
    }
}
