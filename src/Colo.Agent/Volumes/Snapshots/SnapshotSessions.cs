using System.Net.Sockets;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>Serves a snapshot or a backup to a user. The agent reads it as for a restore, so the user never learns its ticket.</summary>
public sealed class SnapshotSessions(PeerClients clients)
{
    /// <summary>All sessions share it, which bounds the agent's memory. Small requests never wait for it.</summary>
    private readonly ExportBudget budget = new();

    /// <param name="relay">Gets the client's end of an NBD connection. The session ends when it returns.</param>
    /// <exception cref="IOException">The snapshot cannot be opened.</exception>
    public async Task RunAsync(SnapshotLocation location, Func<Stream, Task> relay, CancellationToken token)
    {
        using CancellationTokenSource end = CancellationTokenSource.CreateLinkedTokenSource(token);
        await using IBlockDevice source = await location.OpenAsync(changesSince: null, clients.OptionsFor, end.Token);
        NbdExport export = new(location.Id, source) { IsReadOnly = true, Budget = budget, WantsSmallRequests = true };
        await using NbdServer server = new(new() { BusyPoll = TimeSpan.Zero }, new NbdExportTable(export));
        (Socket served, Socket client) = SocketPair.Create();
        await using NetworkStream user = new(client, ownsSocket: true);
        server.Serve(served);
        await relay(user);
        await end.CancelAsync();
    }
}
