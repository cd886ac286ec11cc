using Colo.Contracts;

namespace Colo.Replication;

/// <summary>
/// Reads from the record whether a secondary that lost its primary has missed writes. If so, new writes must not be mixed with its buffers,
/// which describe an older checkpoint. If the record cannot be read, the copy is kept.
/// </summary>
internal sealed class StaleCheck(ReplicaParts parts)
{
    /// <summary>A primary waits in its handshake for this answer, up to three times.</summary>
    private static readonly TimeSpan ReadTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan LongestPause = TimeSpan.FromSeconds(5);

    /// <summary>False if the record names this node as primary, because that failover is about to promote this copy.</summary>
    public async Task<bool> IsStaleAsync(CancellationToken token)
    {
        ReplicaSpec spec = parts.Spec;
        string node = parts.Environment.NodeName;
        return await TryReadAsync(token) is { } record
            && record.Primary != node
            && (record.Term != spec.Term || !record.IsInSync(node));
    }

    /// <summary>Null if the record cannot be read in time.</summary>
    public async Task<VolumeRecord?> TryReadAsync(CancellationToken token)
    {
        try
        {
            return await parts.ReadRecordAsync(ReadTimeout, token);
        }
        catch (Exception e) when (e is IOException or InvalidDataException
            || (e is OperationCanceledException && !token.IsCancellationRequested))
        {
            return null;
        }
    }

    /// <summary>Polls with backoff. Returns true when the copy is stale, and false when the wait is over or cancelled.</summary>
    public async Task<bool> WaitAsync(Func<CancellationToken, ValueTask<bool>> isStale, Func<bool> isOver, CancellationToken token)
    {
        try
        {
            TimeSpan pause = parts.Environment.Limits.RetryInterval;
            do
            {
                await parts.Environment.WaitForPollTurnAsync(token);
                if (await isStale(token))
                {
                    return true;
                }

                // Back off, so that a node failure does not load the API server. This delays nothing, because Start checks again.
                await Task.Delay(pause, parts.Environment.Time, token);
                pause = new Backoff(parts.Environment.Limits.RetryInterval, LongestPause).After(pause);
            }
            while (!isOver());
        }
        catch (OperationCanceledException)
        {
            // The replica is closing.
        }

        return false;
    }
}
