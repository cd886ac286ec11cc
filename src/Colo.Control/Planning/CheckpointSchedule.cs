using Colo.Contracts;

namespace Colo.Control;

public static class CheckpointSchedule
{
    /// <summary>Fraction of the buffer limit. The rest is for writes that arrive before the checkpoint completes.</summary>
    public const double HighWater = 0.75;

    /// <summary>Minimum time before a failed checkpoint is retried.</summary>
    public static readonly TimeSpan ShortestGap = TimeSpan.FromMilliseconds(500);

    public static string? Due(ReplicatedVolumeSpec spec, bool asked, ObservedReplica primary, ObservedReplica secondary)
    {
        TimeSpan? interval = spec.EffectiveCheckpointInterval;
        if (asked && interval is not null)
        {
            return "requested";
        }

        if (interval is not null && IsFirst(primary, secondary) && primary.SinceCheckpoint >= ShortestGap)
        {
            return secondary.LacksCheckpoint ? $"{secondary.Node} holds none" : "the first of this term";
        }

        if (interval is null && secondary is { KeepsCheckpoint: false, HoldsCheckpoint: true } && primary.SinceCheckpoint >= ShortestGap)
        {
            return "checkpoints were turned off, so the buffer is dropped";
        }

        long buffered = Math.Max(primary.BufferedBytes, secondary.BufferedBytes);
        long limit = Math.Max(primary.BufferLimitBytes, secondary.BufferLimitBytes);
        bool pressed = secondary.CheckpointWanted || (limit > 0 && buffered >= limit * HighWater);
        if (pressed && spec.Buffer.OnFull == BufferFullPolicy.Checkpoint && primary.SinceCheckpoint >= ShortestGap)
        {
            return $"the buffer holds {new ByteQuantity(buffered).ToDisplayString()} of {new ByteQuantity(limit).ToDisplayString()}";
        }

        return interval > TimeSpan.Zero && primary.SinceCheckpoint >= interval
            ? $"{primary.SinceCheckpoint.TotalSeconds:0} s since the last one"
            : null;
    }

    /// <summary>
    /// True if the next checkpoint must not wait for the interval: this term has had none, or the secondary has none. A secondary has none
    /// after it enables checkpoints, or loses or discards its buffers.
    /// </summary>
    public static bool IsFirst(ObservedReplica primary, ObservedReplica? secondary) =>
        primary.Checkpoints == 0 || secondary is { LacksCheckpoint: true };
}
