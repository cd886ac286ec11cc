using Colo.Contracts;

namespace Colo.Replication;

internal enum RecordOutcome
{
    /// <summary>The record says now what was wanted.</summary>
    Recorded,

    /// <summary>Another node, or a newer term, has the volume: this one must stop serving.</summary>
    Superseded,

    /// <summary>The record names another secondary, or none. Only the control plane names one.</summary>
    OtherSecondary,
}

/// <summary>
/// A primary's dealings with the arbiter, one at a time: reads and changes the volume's record under its term, for as long as the
/// arbiter does not answer, and learns from conflicts who else changed it.
/// </summary>
internal sealed class ArbiterClient(
    PrimaryReplicaOptions options, IArbiter arbiter, TimeProvider time, IReplicationObserver observer, ReplicaLineage? lineage = null)
{
    /// <summary>Between two looks whether a change may be recorded yet. Usually that takes milliseconds.</summary>
    private static readonly TimeSpan FirstPollPause = TimeSpan.FromMilliseconds(2);
    private static readonly TimeSpan LongestPollPause = TimeSpan.FromSeconds(1);

    private readonly SemaphoreSlim mutex = new(1);
    private VolumeRecord? current;
    private bool uncertain;
    private volatile bool holdsOlderCopy;

    /// <summary>The record names this node, but a copy that this one is not: it never had the content that was last in sync on both nodes. So it does not serve,
    /// and the control plane makes the other copy primary.</summary>
    public bool HoldsOlderCopy => holdsOlderCopy;

    public VolumeRecord? Current => Volatile.Read(ref current);

    /// <summary>For people: who is primary by the record, and under which term.</summary>
    public string Primary => Current is { } record ? $"{record.Primary} as primary of term {record.Term}" : "no primary";

    /// <summary>Asks until the arbiter answers. Before the first primary of a volume serves, it records that a guest may have written. Its disk
    /// exists by then, so from here on a missing disk is a loss and not a beginning.</summary>
    public async Task<RecordOutcome> ConfirmAsync(CancellationToken token)
    {
        await mutex.WaitAsync(token);
        try
        {
            for (TimeSpan pause = options.ArbiterRetryFirst; ; pause = Longer(pause))
            {
                if (await ReadAsync(token) is { } record && record.Term >= options.Term.Value)
                {
                    bool isOlder = IsOurs(record) && lineage is { Record: var own } && !own.Knows(record.Content);
                    holdsOlderCopy = isOlder && !options.AcceptsOlderCopy;
                    if (isOlder)
                    {
                        if (holdsOlderCopy || (await UpdateAsync(record, record with { Content = "" }, token)).Outcome == ArbiterOutcome.Unavailable)
                        {
                            await Task.Delay(pause, time, token);
                        }

                        continue;
                    }

                    if (IsOurs(record) && record is { RecordId.Length: > 0, Initialized: false })
                    {
                        ArbiterAnswer answer = await UpdateAsync(record, record with { Initialized = true }, token);
                        if (answer is not { Outcome: ArbiterOutcome.Updated, Record: { } initialized })
                        {
                            await Task.Delay(pause, time, token);
                            continue;
                        }

                        record = initialized;
                    }

                    Remember(record);
                    return IsOurs(record) ? RecordOutcome.Recorded : RecordOutcome.Superseded;
                }

                await Task.Delay(pause, time, token);
            }
        }
        finally
        {
            mutex.Release();
        }
    }

    /// <summary>Reads the record once. Superseded only if the arbiter has answered so.</summary>
    public async Task<RecordOutcome> PollAsync(CancellationToken token)
    {
        await mutex.WaitAsync(token);
        try
        {
            if (await ReadAsync(token) is not { } record || record.Term < options.Term.Value || IsOurs(record))
            {
                return RecordOutcome.Recorded;
            }

            Remember(record);
            return RecordOutcome.Superseded;
        }
        finally
        {
            mutex.Release();
        }
    }

    /// <summary>Records Stale where the record says, or may say, that the secondary can be promoted.</summary>
    /// <param name="may">Asked before each attempt. While it says no, the record stays as it is.</param>
    /// <param name="token">Gives up.</param>
    public Task<RecordOutcome> SetStaleAsync(Func<bool> isAllowed, CancellationToken token) =>
        ChangeAsync(null, record => record.SecondaryState == SecondaryState.InSync || uncertain, MakeStale, token, isAllowed);

    /// <summary>Changes nothing: only tells whether the record names this secondary.</summary>
    public Task<RecordOutcome> CheckSecondaryAsync(string secondary, CancellationToken token) =>
        ChangeAsync(secondary, _ => false, record => record, token);

    /// <summary>Before the first byte of a copy.</summary>
    public Task<RecordOutcome> SetSyncingAsync(string secondary, CancellationToken token) => ChangeAsync(
        secondary,
        record => uncertain || record.SecondaryState != SecondaryState.Syncing,
        record => record with { SecondaryState = SecondaryState.Syncing },
        token);

    /// <param name="secondary">Whom the record must name.</param>
    /// <param name="content">What both copies have, see <see cref="VolumeRecord.Content"/>.</param>
    /// <param name="token">Gives up.</param>
    public Task<RecordOutcome> SetInSyncAsync(string secondary, string content, CancellationToken token) => ChangeAsync(
        secondary,
        record => uncertain || record.SecondaryState != SecondaryState.InSync || record.Content != content,
        record => record with { SecondaryState = SecondaryState.InSync, Content = content },
        token);

    private static VolumeRecord MakeStale(VolumeRecord record) =>
        record.Secondary.Length == 0 ? record : record with { SecondaryState = SecondaryState.Stale };

    /// <param name="secondary">Whom the record must name; null: anyone.</param>
    private async Task<RecordOutcome> ChangeAsync(
        string? secondary, Func<VolumeRecord, bool> isNeeded, Func<VolumeRecord, VolumeRecord> change, CancellationToken token, Func<bool>? isAllowed = null)
    {
        TimeSpan pollPause = FirstPollPause;
        await mutex.WaitAsync(token);
        try
        {
            for (TimeSpan pause = options.ArbiterRetryFirst; ; pause = Longer(pause))
            {
                VolumeRecord known = current ?? throw new InvalidOperationException("the record is changed before it was confirmed");
                if (!IsOurs(known))
                {
                    return RecordOutcome.Superseded;
                }

                if (secondary is not null && known.Secondary != secondary)
                {
                    // The control plane may have named it since.
                    if (await ReadAsync(token) is not { } latest)
                    {
                        await Task.Delay(pause, time, token);
                        continue;
                    }

                    Remember(latest);
                    if (IsOurs(latest) && latest.Secondary != secondary)
                    {
                        return RecordOutcome.OtherSecondary;
                    }

                    continue;
                }

                if (!isNeeded(known))
                {
                    return RecordOutcome.Recorded;
                }

                if (isAllowed?.Invoke() == false)
                {
                    await Task.Delay(pollPause, time, token);
                    pollPause = pollPause + pollPause < LongestPollPause ? pollPause + pollPause : LongestPollPause;
                    if (pollPause == LongestPollPause && await ReadAsync(token) is { } newest && newest != known)
                    {
                        Remember(newest);
                    }

                    continue;
                }

                // An update without an answer may have happened all the same: until a later one is answered we do not know what it says.
                uncertain = true;
                ArbiterAnswer answer = await UpdateAsync(known, change(known), token);
                if (answer.Outcome == ArbiterOutcome.Unavailable || answer.Record is null)
                {
                    await Task.Delay(pause, time, token);
                    continue;
                }

                uncertain = false;
                Remember(answer.Record);
                if (answer.Outcome == ArbiterOutcome.Updated)
                {
                    return RecordOutcome.Recorded;
                }
            }
        }
        finally
        {
            mutex.Release();
        }
    }

    private bool IsOurs(VolumeRecord record) => record.Term == options.Term.Value && record.Primary == options.Node;

    private void Remember(VolumeRecord record)
    {
        Volatile.Write(ref current, record);
        lineage?.NoteRecorded(record.Content);
        observer.RecordChanged(record);
    }

    private async ValueTask<VolumeRecord?> ReadAsync(CancellationToken token)
    {
        try
        {
            return await arbiter.ReadAsync(options.Uid, token);
        }
        catch (Exception) when (!token.IsCancellationRequested)
        {
            return null;
        }
    }

    /// <summary>An arbiter that throws has not answered: holding on is the safe way.</summary>
    private async ValueTask<ArbiterAnswer> UpdateAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        try
        {
            return await arbiter.TryUpdateAsync(expected, next, token);
        }
        catch (Exception) when (!token.IsCancellationRequested)
        {
            return ArbiterAnswer.Unavailable;
        }
    }

    private TimeSpan Longer(TimeSpan pause) => pause + pause < options.ArbiterRetryLast ? pause + pause : options.ArbiterRetryLast;
}
