using Colo.Nbd.Wire;

namespace Colo.Nbd.Server.Transmission;

/// <summary>
/// Counts the buffers of all connections of one export, except the two that each connection always has. At the limit, large requests wait,
/// and each connection runs one small request at a time. The count changes once per buffer, not per request. Thread-safe.
/// </summary>
internal sealed class ExportMemory
{
    /// <summary>Four of the largest requests, or 128 requests of 1 MiB. That keeps any disk busy.</summary>
    public const long LimitBytes = 4L * NbdLimits.MaxPayloadBytes;

    /// <summary>A request up to this size never waits for another connection, so that a dead guest cannot stop its successor.</summary>
    public const int SmallRequestBytes = 1 << 20;

    private long heldBytes;

    /// <summary>Raised on any thread when the count falls below the limit.</summary>
    public event Action? Available;

    public bool IsFull => Volatile.Read(ref heldBytes) >= LimitBytes;

    /// <summary>Fails at the limit. So only one large request can exceed it.</summary>
    public bool TryTake(long bytes)
    {
        for (long held = Volatile.Read(ref heldBytes); held < LimitBytes; held = Volatile.Read(ref heldBytes))
        {
            if (Interlocked.CompareExchange(ref heldBytes, held + bytes, held) == held)
            {
                return true;
            }
        }

        return false;
    }

    public void Take(long bytes) => Interlocked.Add(ref heldBytes, bytes);

    public void Release(long bytes)
    {
        long held = Interlocked.Add(ref heldBytes, -bytes);
        if (held < LimitBytes && held + bytes >= LimitBytes)
        {
            Available?.Invoke();
        }
    }
}
