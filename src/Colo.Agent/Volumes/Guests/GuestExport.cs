using Colo.Blocks;
using Colo.Nbd.Server;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>One disk with a server of its own, such as that of a secondary VM.</summary>
/// <remarks>Takes ownership of the server. The withdraw callback is called when it is closed.</remarks>
public sealed class GuestExport(NbdExport export, NbdServer server, TimeProvider time, Action? withdraw = null) : IGuestExport
{
    private static readonly (string Name, NbdOperation Operation)[] Operations =
    [
        ("read", NbdOperation.Read),
        ("write", NbdOperation.Write),
        ("zero", NbdOperation.WriteZeroes),
        ("discard", NbdOperation.Trim),
        ("flush", NbdOperation.Flush),
    ];

    public NbdExport Export => export;

    public int Connections => Export.Connections.Count;

    public void Disconnect() => _ = Export.DisconnectAllAsync();

    public async Task<bool> CloseAsync(TimeSpan drain)
    {
        long start = time.GetTimestamp();
        withdraw?.Invoke();
        await server.StopAsync(drain);
        bool inTime = time.GetElapsedTime(start) < drain;
        await Export.CloseAsync();
        await server.DisposeAsync();
        return inTime;
    }

    public Contracts.IoCounters Counters() => CountersOf(Export.Metrics);

    public IReadOnlyDictionary<string, IReadOnlyList<long>> Latencies() => LatenciesOf(Export.Metrics);

    internal static Contracts.IoCounters CountersOf(NbdExportMetrics metrics) => new()
    {
        Read = Of(metrics, NbdOperation.Read),
        Write = Of(metrics, NbdOperation.Write),
        Zero = Of(metrics, NbdOperation.WriteZeroes),
        Discard = Of(metrics, NbdOperation.Trim),
        Flush = Of(metrics, NbdOperation.Flush),
    };

    internal static IReadOnlyDictionary<string, IReadOnlyList<long>> LatenciesOf(NbdExportMetrics metrics) =>
        Operations.ToDictionary(o => o.Name, o => metrics.Snapshot(o.Operation).LatencyBuckets, StringComparer.Ordinal);

    private static Contracts.OpCounters Of(NbdExportMetrics metrics, NbdOperation operation)
    {
        NbdOperationSnapshot snapshot = metrics.Snapshot(operation);
        return new()
        {
            Requests = snapshot.Requests,
            Bytes = snapshot.Bytes,
            Errors = snapshot.Errors,
            Seconds = snapshot.TotalTime.TotalSeconds,
        };
    }
}
