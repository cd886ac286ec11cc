using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Agent.Network;

/// <summary>
/// A network of Multus may lead over a bridge of the node, whose tracked connections the keeper cannot reach from its pod. So the agent
/// calls <see cref="TrackedConnections.AcceptBypassed"/> when such a guest begins to run here.
/// </summary>
public sealed class GuestArrivals(ILogger<GuestArrivals> log)
{
    /// <summary>A keeper reports several times a second.</summary>
    private const int ForgetMilliseconds = 60_000;

    private readonly ConcurrentDictionary<(string Uid, long Token), long> seenAt = new();

    public void Notice(VmOrder order, VmReport report)
    {
        // A secondary is in none of these states before its takeover, and a target before it has resumed the guest.
        if (!order.UsesMultus || report.State is not (VmState.Running or VmState.Copying or VmState.Protected))
        {
            return;
        }

        long now = Environment.TickCount64;
        if (seenAt.TryAdd((order.VmUid, order.Token), now))
        {
            _ = FileThread.RunAsync(Accept);
            foreach (((string, long) gone, _) in seenAt.Where(one => now - one.Value > ForgetMilliseconds))
            {
                seenAt.TryRemove(gone, out _);
            }
        }

        seenAt[(order.VmUid, order.Token)] = now;
    }

    private void Accept()
    {
        try
        {
            TrackedConnections.AcceptBypassed();
        }
        catch (IOException e)
        {
            log.TrackingUnchanged(e.Message);
        }
    }
}
