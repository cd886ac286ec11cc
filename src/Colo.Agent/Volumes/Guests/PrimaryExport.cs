using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Volumes;

/// <summary>The guests and consumers of an open primary.</summary>
internal sealed class PrimaryExport(ConsumerGate gate, ConsumerGates gates, GuestEndpoints endpoints, TimeProvider time) : IGuestExport
{
    /// <summary>A replaced primary has had the peer timeout to complete a request. If it needs this much more, it hangs.</summary>
    private static readonly TimeSpan HungRequest = TimeSpan.FromSeconds(1);

    public FillablePrimary? Fills { get; init; }

    public FillReport? Fill => Fills?.Report;

    public int Connections => gate.Connections;

    public IoCounters Counters() => GuestExport.CountersOf(gate.Metrics);

    public IReadOnlyDictionary<string, IReadOnlyList<long>> Latencies() => GuestExport.LatenciesOf(gate.Metrics);

    public void Limit(IoLimits? limits) => gate.Limit(limits);

    public void Disconnect()
    {
        gate.Disconnect();
        _ = CutGuestsAsync(HungRequest);
    }

    public async Task<bool> CloseAsync(TimeSpan drain)
    {
        long start = time.GetTimestamp();
        gates.Remove(gate);
        Task consumers = Task.WhenAll(gate.CloseAsync(), Fills?.CloseAsync() ?? Task.CompletedTask);
        await endpoints.DrainIfLastAsync(gate.Uid, drain);
        await CutGuestsAsync(drain > HungRequest ? drain : HungRequest);
        bool inTime = time.GetElapsedTime(start) < drain;
        await consumers;
        return inTime;
    }

    private async Task CutGuestsAsync(TimeSpan limit)
    {
        Task cut = gate.CloseGuestsAsync();
        await cut.WaitAsync(limit, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        if (!cut.IsCompleted && gate.TryAbandonGuests())
        {
            endpoints.Abandon(gate.Uid);
        }

        await cut;
    }
}
