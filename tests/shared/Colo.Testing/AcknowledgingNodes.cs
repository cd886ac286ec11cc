using System.Diagnostics;

namespace Colo.Testing;

/// <summary>
/// Follows which node acknowledges the writes of a volume that has a local writer on each node. If two nodes acted as the primary at the
/// same time, <see cref="Moves"/> would exceed the number of terms.
/// </summary>
public sealed class AcknowledgingNodes
{
    private readonly Lock gate = new();
    private string? servingNode;
    private long servingSince;
    private long lastAck = Stopwatch.GetTimestamp();

    public long Writes { get; private set; }

    /// <summary>How often the acknowledging node has changed.</summary>
    public int Moves { get; private set; }

    /// <summary>The longest time between two acknowledgements since <see cref="ResetSilence"/>.</summary>
    public TimeSpan LongestSilence { get; private set; }

    public void ResetSilence()
    {
        lock (gate)
        {
            (LongestSilence, lastAck) = (TimeSpan.Zero, Stopwatch.GetTimestamp());
        }
    }

    /// <param name="node">The node that has acknowledged a write.</param>
    /// <param name="sent">The Stopwatch timestamp at which the write was sent.</param>
    public void Count(string node, long sent)
    {
        lock (gate)
        {
            Writes++;
            long now = Stopwatch.GetTimestamp();
            TimeSpan silence = Stopwatch.GetElapsedTime(lastAck, now);
            LongestSilence = silence > LongestSilence ? silence : LongestSilence;
            lastAck = now;

            // The acknowledgement of a write that was sent before the last move may simply have arrived late.
            if (node != servingNode && sent > servingSince)
            {
                Moves += servingNode is null ? 0 : 1;
                (servingNode, servingSince) = (node, now);
            }
        }
    }
}
