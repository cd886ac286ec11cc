using Colo.Blocks;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

public sealed class GuestExport : IGuestExport
{
    private static readonly (string Name, NbdOperation Operation)[] Operations =
    [
        ("read", NbdOperation.Read),
        ("write", NbdOperation.Write),
        ("zero", NbdOperation.WriteZeroes),
        ("discard", NbdOperation.Trim),
        ("flush", NbdOperation.Flush),
    ];

    private readonly NbdServer server;
    private readonly TimeProvider time;
    private readonly Action? withdraw;

    /// <summary>Takes ownership of the server. The withdraw callback removes the export from the TCP listener.</summary>
    public GuestExport(NbdExport export, NbdServer server, TimeProvider time, Action? withdraw = null) =>
        (Export, this.server, this.time, this.withdraw) = (export, server, time, withdraw);

    public NbdExport Export { get; }

    /// <summary>The fronts that use the same disk. Null for the disk of a secondary VM.</summary>
    internal ConsumerGate? Consumers { get; init; }

    public int Connections => Export.Connections.Count + (Consumers?.Connections ?? 0);

    public void Disconnect()
    {
        Consumers?.Disconnect();
        _ = Export.DisconnectAllAsync();
    }

    public async Task<bool> CloseAsync(TimeSpan drain)
    {
        long start = time.GetTimestamp();
        withdraw?.Invoke();
        Task fronts = Consumers?.CloseAsync() ?? Task.CompletedTask;
        await server.StopAsync(drain);
        bool inTime = time.GetElapsedTime(start) < drain;
        await Export.CloseAsync();
        await fronts;
        await server.DisposeAsync();
        return inTime;
    }

    public Contracts.IoCounters Counters() => new()
    {
        Read = Of(NbdOperation.Read),
        Write = Of(NbdOperation.Write),
        Zero = Of(NbdOperation.WriteZeroes),
        Discard = Of(NbdOperation.Trim),
        Flush = Of(NbdOperation.Flush),
    };

    public IReadOnlyDictionary<string, IReadOnlyList<long>> Latencies() =>
        Operations.ToDictionary(o => o.Name, o => Export.Metrics.Snapshot(o.Operation).LatencyBuckets, StringComparer.Ordinal);

    private Contracts.OpCounters Of(NbdOperation operation)
    {
        NbdOperationSnapshot snapshot = Export.Metrics.Snapshot(operation);
        return new() { Requests = snapshot.Requests, Bytes = snapshot.Bytes, Errors = snapshot.Errors };
    }
}
