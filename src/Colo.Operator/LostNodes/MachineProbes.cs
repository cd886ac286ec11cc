using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.Operator.LostNodes;

/// <summary>
/// Tells a dead machine from a dead agent. An agent listens in its node's network namespace, so a living kernel accepts or refuses a
/// connection to that port.
/// </summary>
internal sealed class MachineProbes(TimeProvider time)
{
    private static readonly TimeSpan Timeout = TimeSpan.FromMilliseconds(750);

    private readonly ConcurrentDictionary<string, (Series Before, Task<Series> Running)> probes = new(StringComparer.Ordinal);

    /// <summary>Probes in a row that got no answer.</summary>
    private readonly record struct Series(int Count, long FirstEndedAt);

    /// <summary>Begins the next probe, and does not wait for it.</summary>
    /// <param name="address">The address of the node's agent. Null if the node needs no probe.</param>
    /// <param name="silentFor">The time since the node last renewed any Lease.</param>
    /// <returns>The number of probes in a row that got no answer. Zero if the node has renewed a Lease since the first.</returns>
    public int Unanswered(string node, string? address, TimeSpan silentFor)
    {
        if (!IPEndPoint.TryParse(address ?? "", out IPEndPoint? agent))
        {
            probes.TryRemove(node, out _);
            return 0;
        }

        if (!probes.TryGetValue(node, out (Series Before, Task<Series> Running) last) || last.Running.IsCompleted)
        {
            Series before = last.Running is { IsCompletedSuccessfully: true } ended ? ended.Result : default;
            probes[node] = last = (before, ProbeAsync(agent, before));
        }

        return silentFor >= time.GetElapsedTime(last.Before.FirstEndedAt) ? last.Before.Count : 0;
    }

    private async Task<Series> ProbeAsync(IPEndPoint agent, Series before)
    {
        using CancellationTokenSource limit = new(Timeout, time);
        try
        {
            (await StreamSocket.ConnectAsync(agent, limit.Token)).Dispose();
            return default;
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException)
        {
            // Other errors are a refusal, or a fault of this machine.
            return e is SocketException { SocketErrorCode: not SocketError.HostUnreachable } ? default
                : new(before.Count + 1, before.Count == 0 ? time.GetTimestamp() : before.FirstEndedAt);
        }
    }
}
