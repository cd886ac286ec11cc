using Colo.Contracts;

namespace Colo.Control;

public enum DamageState
{
    /// <summary>No copy reports damage that a verify may repair.</summary>
    None,

    /// <summary>The primary may still repair it by itself, or a verify has just run.</summary>
    Watched,

    NeedsVerify,
}

/// <summary>Each volume has its own offset in the interval, so that a node's volumes do not start together.</summary>
public static class VerifySchedule
{
    /// <summary>Maximum delay after an incomplete verify. The delay avoids constantly rereading an unreadable copy.</summary>
    private static readonly TimeSpan LongestRetry = TimeSpan.FromDays(1);

    /// <summary>Delay before a verify that the primary wants is repeated after a failure.</summary>
    private static readonly TimeSpan WantedRetry = TimeSpan.FromMinutes(1);

    public static VolumeAction? Due(VolumeInput input, VolumeRecord record, ObservedReplica primary)
    {
        if (primary.VerifyBytesPerSecond is not { } limit)
        {
            return null;
        }

        if (input.Verify is { State: VerifyState.Running } running)
        {
            return ReportCheck.Matches(limit, input.Spec.Verify.MaxBytesPerSecond)
                ? null
                : new VolumeAction.Verify(primary.Node, record.Term, running.Id);
        }

        if (input.Intent.Verify is { } requested)
        {
            return CanRun(requested, input, primary)
                ? new VolumeAction.Verify(primary.Node, record.Term, requested, IsRequested: true)
                : null;
        }

        bool isDamaged = input.Damage == DamageState.NeedsVerify && input.Spec.Verify.Interval.Value > TimeSpan.Zero;

        // An outdated agent overwrites a block that differs without saving it.
        return primary is { RecoversWrites: false, IsAgentOutdated: false } && (IsDue(input) || IsWanted(input, primary) || isDamaged)
            ? new VolumeAction.Verify(primary.Node, record.Term)
            : null;
    }

    /// <summary>An outdated agent cannot read an only copy, and would take a choice for an ordinary verify.</summary>
    internal static bool CanRun(string id, VolumeInput input, ObservedReplica primary) =>
        !primary.IsAgentOutdated || (VerifyId.ChoiceOf(id) is null && input.Record is { Secondary.Length: > 0 });

    /// <summary>
    /// Replaces an end in the future by the time at which it was first seen. Ignoring it would repeat the verify for as long as the
    /// primary's clock is ahead.
    /// </summary>
    public static VerifyStatus? WithoutFutureEnd(VerifyStatus? latest, VerifyStatus? before, DateTimeOffset now)
    {
        // The stored time may be rounded to seconds.
        VerifyStatus? same = (latest?.Started - before?.Started)?.Duration() < TimeSpan.FromSeconds(1) ? before : null;
        DateTimeOffset seen = StoredTime.UnlessAhead(same?.Ended, now) ?? now;
        return latest is null ? null : latest with { Ended = Corrected(latest.Ended), LastCompleted = Corrected(latest.LastCompleted) };

        DateTimeOffset? Corrected(DateTimeOffset? end) => StoredTime.IsAhead(end, now) ? seen : end;
    }

    private static bool IsWanted(VolumeInput input, ObservedReplica primary) =>
        primary.VerifyWanted && input.Spec.Verify.Interval.Value > TimeSpan.Zero
        && (input.Verify is not { State: VerifyState.Failed, Ended: { } ended } || input.Now - ended >= WantedRetry);

    private static bool IsDue(VolumeInput input)
    {
        TimeSpan interval = input.Spec.Verify.Interval;
        if (interval <= TimeSpan.Zero
            || LatestMoment(input.Uid, interval, input.Now) <= (input.Verify?.LastCompleted ?? input.ObservedSince))
        {
            return false;
        }

        TimeSpan retry = interval < LongestRetry ? interval : LongestRetry;
        return input.Verify is not { State: not VerifyState.Completed, Ended: { } ended } || input.Now - ended >= retry;
    }

    private static DateTimeOffset LatestMoment(string uid, TimeSpan interval, DateTimeOffset now)
    {
        long offset = (long)(interval.Ticks * (Placement.StableHash(uid, "verify") / (uint.MaxValue + 1.0)));
        long sinceMoment = (now.UtcTicks - offset) % interval.Ticks;
        return now.AddTicks(-Math.Max(0, sinceMoment));
    }
}
