using Colo.Nbd.Server;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Colo.Agent.Listeners;

public sealed class ListenerRefusals(TimeProvider time, ILogger<ListenerRefusals> log)
{
    private readonly PeerLogLimit limit = new(time);

    public void Close(ListenOptions listener, ConnectionContext connection)
    {
        string peer = connection.RemoteEndPoint?.ToString() ?? "unix";
        if (limit.MayLog(peer, out long unlogged))
        {
            log.ListenerFull(listener.ToString() ?? "", peer, unlogged);
        }

        connection.Abort(new ConnectionAbortedException("too many connections"));
    }
}
