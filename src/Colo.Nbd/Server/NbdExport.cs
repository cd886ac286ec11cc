using System.Text;
using Colo.Blocks;
using Colo.Nbd.Server.Transmission;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server;

/// <summary>A named device and its connections. The export does not own the device. Close the export before disposing the device.</summary>
public sealed class NbdExport
{
    private readonly Dictionary<long, NbdConnection> connections = [];
    private long entries;

    /// <summary>The highest entry number of a first change, or of a connection that has sent a request. A port probe sends none.</summary>
    private long latestInUse;

    private bool closed;

    public NbdExport(string name, IBlockDevice device)
    {
        if (name.Contains('\0', StringComparison.Ordinal) || Encoding.UTF8.GetByteCount(name) > NbdLimits.MaxStringBytes)
        {
            throw new ArgumentException($"an export name has at most {NbdLimits.MaxStringBytes} bytes of UTF-8 and no NUL", nameof(name));
        }

        Name = name;
        Device = device;
    }

    public string Name { get; }

    public IBlockDevice Device { get; }

    public string? Description { get; init; }

    public bool IsReadOnly { get; init; }

    /// <summary>Closes the connection instead of replying ESHUTDOWN. QEMU retries a request only after a transport error.</summary>
    public bool DisconnectsOnShutdown { get; init; }

    /// <summary>
    /// Enables colo:checkpoint. Receives the epoch that ends. Runs after all earlier requests of the connection have completed, and
    /// before any later one starts.
    /// </summary>
    public Func<long, ValueTask<BlockStatus>>? Checkpoint { get; init; }

    /// <summary>Enables the command ColoSyncPoint, and receives its number and flag. Other requests may run meanwhile.</summary>
    public Func<long, bool, ValueTask<BlockStatus>>? SyncPoint { get; init; }

    /// <summary>Enables the command ColoIntent.</summary>
    public Func<BlockRange, BlockStatus>? Intent { get; init; }

    /// <summary>Enables the command ColoSnapshot, and receives its number. The client must drain its requests first.</summary>
    public Func<long, ValueTask<BlockStatus>>? Snapshot { get; init; }

    /// <summary>If set, a new connection replaces the ones before it. Exports of the same device share one.</summary>
    public ExclusiveAccess? Access { get; init; }

    /// <summary>If false, a connection to this export can be replaced, but does not replace others.</summary>
    public bool TakesOver { get; init; } = true;

    /// <summary>Called on the connection's thread, before the last reply of the handshake. Must not throw.</summary>
    public Action<NbdConnectionInfo>? Connected { get; init; }

    /// <summary>
    /// If set, each connection gets its own device, and <see cref="Device"/> only describes the disk. Called after <see cref="Connected"/>,
    /// before the last reply of the handshake. An <see cref="IOException"/> rejects the client with ERR_SHUTDOWN.
    /// </summary>
    public Func<INbdClientConnection, CancellationToken, Task<IClientDevice>>? Open { get; init; }

    /// <summary>Called when a connection has ended and its last request has been answered. Must not throw.</summary>
    public Action<NbdConnectionInfo>? Disconnected { get; init; }

    /// <summary>Exports of the same device may share one.</summary>
    public NbdExportMetrics Metrics { get; init; } = new();

    /// <summary>Exports of the same device may share one.</summary>
    public ExportBudget Budget { get; init; } = new();

    /// <summary>
    /// Time since the machine of any client last sent a TCP packet. Zero without connections. With
    /// <see cref="NbdServerOptions.PeerSilence"/>, a running machine answers a probe each second, even if its client is frozen.
    /// </summary>
    public TimeSpan SilentFor
    {
        get
        {
            lock (connections)
            {
                return connections.Values.Select(connection => connection.SilentFor).DefaultIfEmpty().Min();
            }
        }
    }

    /// <summary>Includes connections that are about to finish their handshake.</summary>
    public IReadOnlyList<NbdConnectionInfo> Connections
    {
        get
        {
            lock (connections)
            {
                return connections.Values.Select(connection => connection.Info!).ToList();
            }
        }
    }

    /// <summary>
    /// Closes all current connections and waits for their pending requests. New connections are still accepted. Awaiting this inside a
    /// request of this export deadlocks.
    /// </summary>
    public Task DisconnectAllAsync()
    {
        List<Task> ends = [];
        lock (connections)
        {
            foreach (NbdConnection connection in connections.Values)
            {
                connection.Abort();
                ends.Add(connection.Finished);
            }
        }

        return Task.WhenAll(ends);
    }

    /// <summary>Sends <see cref="ColoCookie.Stop"/> to the clients. Completes when they have disconnected, which may be never.</summary>
    public Task AnnounceStopAsync()
    {
        NbdConnection[] current;
        lock (connections)
        {
            current = [.. connections.Values];
        }

        Array.ForEach(current, connection => connection.AnnounceStop());
        return Task.WhenAll(current.Select(connection => connection.Finished));
    }

    /// <summary>Like <see cref="DisconnectAllAsync"/>, but also rejects new connections and handshakes with ERR_SHUTDOWN.</summary>
    public Task CloseAsync()
    {
        lock (connections)
        {
            closed = true;
        }

        return DisconnectAllAsync();
    }

    /// <summary>A logical clock. Each connection draws a number when it enters, and another at its first change.</summary>
    internal long Entries => Volatile.Read(ref entries);

    /// <summary>Advises clients to send only requests that never wait for the memory of another connection.</summary>
    public bool WantsSmallRequests { get; init; }

    internal ExportMemory Memory => Budget.Memory;

    internal bool IsClosed
    {
        get
        {
            lock (connections)
            {
                return closed;
            }
        }
    }

    internal EnterResult TryAdd(NbdConnection connection, int maxCount)
    {
        lock (connections)
        {
            if (closed)
            {
                return EnterResult.Closed;
            }

            if (connections.Count >= maxCount)
            {
                return EnterResult.Full;
            }

            connections.Add(connection.Id, connection);
            connection.Entry = Interlocked.Increment(ref entries);
        }

        Access?.Enter(connection, TakesOver, connection.Threads);
        Connected?.Invoke(connection.Info!);
        return EnterResult.Entered;
    }

    /// <summary>
    /// Called before the first request of a connection. Waits for the pending requests of clients that are or may be dead, so that a
    /// killed guest cannot overwrite the data of its successor.
    /// </summary>
    /// <returns>False if this connection's own client has disconnected. Its requests must not start then.</returns>
    internal bool TryBeginRequests(NbdConnection connection, TransmissionSession session, ConnectionThreads threads)
    {
        NbdConnection[] former;
        lock (connections)
        {
            latestInUse = Math.Max(latestInUse, connection.Entry);
            former = [.. connections.Values.Where(other => other.Entry < connection.Entry)];
            session.RequireProbe(latestInUse);
        }

        foreach (NbdConnection other in former)
        {
            other.WaitUntilProbedOrIdle(connection.Entry);
        }

        lock (connections)
        {
            connection.HasRequests = TryWaitForDeadClientsLocked(connection, threads) && !connection.EndIfClientIsGone();
            return connection.HasRequests;
        }
    }

    /// <summary>
    /// Repeats <see cref="TryBeginRequests"/> before the first change of a connection, against older and newer ones. A standby guest
    /// connects and reads long before its predecessor dies.
    /// </summary>
    internal bool TryBeginChanges(NbdConnection connection, TransmissionSession session, ConnectionThreads threads)
    {
        NbdConnection[] writers;
        long entry;
        lock (connections)
        {
            // A connection that has only read needs no probe yet. It gets one here, before its own first change.
            session.RequireProbe(latestInUse);
            writers = [.. connections.Values.Where(other => other.IsWriter)];
            connection.IsWriter = true;
            latestInUse = entry = Interlocked.Increment(ref entries);
        }

        foreach (NbdConnection other in writers)
        {
            other.WaitUntilProbedOrIdle(entry);
        }

        lock (connections)
        {
            return TryWaitForDeadClientsLocked(connection, threads);
        }
    }

    /// <summary>Call after the device has completed the last request of the connection.</summary>
    internal void EndRequests(NbdConnection connection, ConnectionThreads threads)
    {
        lock (connections)
        {
            connection.HasRequests = false;
            threads.PulseAll(connections);
        }
    }

    internal void Remove(NbdConnection connection)
    {
        bool removed;
        lock (connections)
        {
            removed = connections.Remove(connection.Id);
        }

        if (removed)
        {
            Disconnected?.Invoke(connection.Info!);
            Access?.Leave(connection, connection.Threads);
        }
    }

    private bool TryWaitForDeadClientsLocked(NbdConnection connection, ConnectionThreads threads)
    {
        while (connections.Values.Any(other => other != connection && other.HasRequests && other.EndIfClientIsGone()))
        {
            if (connection.EndIfClientIsGone())
            {
                return false; // two dead clients would wait for each other
            }

            threads.Wait(connections);
        }

        return true;
    }
}

internal enum EnterResult
{
    Entered,

    Closed,

    Full,
}
