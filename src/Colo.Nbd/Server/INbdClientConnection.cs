namespace Colo.Nbd.Server;

/// <summary>The connection of one client, as the device that serves it sees it. See <see cref="NbdExport.Open"/>.</summary>
public interface INbdClientConnection
{
    /// <summary>The name that the client asked for. A provider may find one export under several names.</summary>
    string ExportName { get; }

    NbdPeer Peer { get; }

    /// <summary>It changes once, before the device of the connection is ended.</summary>
    NbdClientState State { get; }

    /// <summary>
    /// True if the client was alive at some time after this call. Call it only while a request is pending. Over TCP it sends a byte of
    /// the next reply, so it returns false if it is repeated more than twice without a reply in between.
    /// </summary>
    Task<bool> ProveAliveAsync();

    /// <summary>Closes the connection. The client gets no further reply.</summary>
    void Abort();
}

public enum NbdClientState
{
    Connected,

    /// <summary>The client has closed the connection, or its process has ended.</summary>
    Left,

    /// <summary>The server or the network has ended the connection. The client may keep its caches, and reconnect.</summary>
    Cut,
}
