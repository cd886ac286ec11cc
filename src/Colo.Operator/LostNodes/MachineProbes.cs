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

    /// <summary>By node: the number of unanswered probes in a row, without and with the running one.</summary>
    private readonly ConcurrentDictionary<string, (int Before, Task<int> Running)> probes = new(StringComparer.Ordinal);

    /// <summary>Begins the next probe, and does not wait for it.</summary>
    /// <param name="address">That of the node's agent. Null while the agent answers.</param>
    /// <returns>The number of probes in a row that got no answer.</returns>
    public int Unanswered(string node, string? address)
    {
        if (!IPEndPoint.TryParse(address ?? "", out IPEndPoint? agent))
        {
            probes.TryRemove(node, out _);
            return 0;
        }

        if (!probes.TryGetValue(node, out (int Before, Task<int> Running) last) || last.Running.IsCompleted)
        {
            int before = last.Running is { IsCompletedSuccessfully: true } ended ? ended.Result : 0;
            probes[node] = last = (before, ProbeAsync(agent, before));
        }

        return last.Before;
    }

    private async Task<int> ProbeAsync(IPEndPoint agent, int before)
    {
        using CancellationTokenSource limit = new(Timeout, time);
        try
        {
            (await StreamSocket.ConnectAsync(agent, limit.Token)).Dispose();
            return 0;
        }
        catch (Exception e) when (e is OperationCanceledException or SocketException)
        {
            // Other errors are a refusal, or a fault of this machine.
            return e is SocketException { SocketErrorCode: not SocketError.HostUnreachable } ? 0 : before + 1;
        }
    }
}
