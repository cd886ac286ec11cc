using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>
/// Lets only the newest connection use a device. A connection that takes over first closes the older ones and waits until the device has
/// completed their last request. The kernel may deliver data of an abandoned connection minutes later. After a takeover none of it has an
/// effect.
/// </summary>
/// <remarks>Shared by all exports of one device (<see cref="NbdExport.Access"/>).</remarks>
public sealed class ExclusiveAccess
{
    private readonly List<NbdConnection> connections = [];

    /// <summary>Runs on the connection's thread, before the last reply of the handshake.</summary>
    internal void Enter(NbdConnection connection, bool takesOver, ConnectionThreads threads)
    {
        lock (connections)
        {
            NbdConnection[] former = takesOver ? [.. connections] : [];
            connections.Add(connection);
            foreach (NbdConnection one in former)
            {
                one.Abort();
            }

            // Wake the aborted connections that are waiting here.
            threads.PulseAll(connections);
            while (!connection.IsAborted && former.Any(connections.Contains))
            {
                threads.Wait(connections);
            }
        }
    }

    /// <summary>Call after the device has completed all requests of the connection.</summary>
    internal void Leave(NbdConnection connection, ConnectionThreads threads)
    {
        lock (connections)
        {
            connections.Remove(connection);
            threads.PulseAll(connections);
        }
    }
}
