using Colo.Contracts;

namespace Colo.Replication;

internal enum RecordOutcome
{
    Recorded,

    /// <summary>The record names another primary or a newer term. This primary must stop serving.</summary>
    Superseded,

    /// <summary>The record does not name that secondary. Only the control plane names one.</summary>
    OtherSecondary,
}

/// <summary>
/// Reads and updates the volume record for a primary, one call at a time. It retries until the arbiter answers, and takes the current
/// record from a conflict.
/// </summary>
internal sealed class ArbiterClient(PrimaryContext context, IArbiter arbiter, ReplicaLineage lineage)
{
    /// <summary>Pause between checks whether a change is allowed yet. The wait usually takes milliseconds.</summary>
    private static readonly Backoff PollPauses = new(TimeSpan.FromMilliseconds(2), TimeSpan.FromSeconds(1));

    private readonly PrimaryReplicaOptions options = context.Options;
    private readonly TimeProvider time = context.Time;
    private readonly SemaphoreSlim mutex = new(1);
    private VolumeRecord? current;
    private bool uncertain;
    private string? keptOnly;
    private bool isAccepted;
    private bool hasClone;
    private volatile bool holdsOlderCopy;

    /// <summary>
    /// The record names this node, but this copy never had the generation that was last in sync. It does not serve, and the control plane
    /// promotes the other copy.
    /// </summary>
    public bool HoldsOlderCopy => holdsOlderCopy;

    public VolumeRecord? Current => Volatile.Read(ref current);

    public bool SaysInSync => Current is { SecondaryState: SecondaryState.InSync };

    /// <summary>The secondary can be promoted. The record of another primary, which a poll may have read, does not count.</summary>
    public bool HasCandidate => Current is { SecondaryState: SecondaryState.InSync, Secondary.Length: > 0 } record && IsOurs(record);

    public bool IsInSync(string node) => Current?.IsInSync(node) == true;

    public bool HasCandidateBeside(string node) => Current?.Candidates.Any(other => other != node) == true;

    /// <summary>An update of this process has raised the revision.</summary>
    public bool HasUpdated { get; private set; }

    public string Primary => Current is not { } record ? "no primary"
        : $"{(hasClone ? "a newer copy on " : "")}{record.Primary} as primary of term {record.Term}";

    /// <summary>
    /// Checks that this node is the primary, and retries until the arbiter answers. The first primary of a volume also sets
    /// <see cref="VolumeRecord.Initialized"/>. From then on, a missing disk means data loss and not a new volume.
    /// </summary>
    public async Task<RecordOutcome> ConfirmAsync(CancellationToken token)
    {
        using Scope turn = await mutex.LockAsync(token);
        for (TimeSpan pause = options.ArbiterRetryFirst; ; pause = Longer(pause))
        {
            if (await ReadAsync(token) is { } record && record.Term >= options.Term.Value)
            {
                bool isOlder = IsOurs(record) && !lineage.Record.Knows(record.Content);
                isAccepted |= IsOurs(record) && options.AcceptsOlderCopy(record);
                holdsOlderCopy = isOlder && !isAccepted;
                if (isOlder)
                {
                    if (holdsOlderCopy
                        || (await UpdateAsync(record, record with { Content = "" }, token)).Current is null)
                    {
                        await Task.Delay(pause, time, token);
                    }

                    continue;
                }

                if (IsOurs(record) && BeforeServing(record) is var next && next != record)
                {
                    if (await UpdateAsync(record, next, token) is not { Done: true, Current: { } changed })
                    {
                        await Task.Delay(pause, time, token);
                        continue;
                    }

                    record = changed;
                }

                // A later edit is left to PollAsync, which acts on it.
                Remember(IsOurs(record) ? current ?? record : record);
                return IsOurs(record) ? RecordOutcome.Recorded : RecordOutcome.Superseded;
            }

            await Task.Delay(pause, time, token);
        }
    }

    /// <summary>
    /// Raises the revision. An update that a former process of this primary has sent may still be on its way. It
    /// then fails its compare-and-swap. Also reverts an InSync that was edited into the record.
    /// </summary>
    public Task<RecordOutcome> FenceFormerUpdatesAsync(CancellationToken token) => ChangeAsync(
        null,
        record => record.Secondary.Length > 0,
        record => IsEditedToInSync(record) ? MakeStale(record) : record,
        token);

    /// <summary>Reads the record once, and reverts an InSync that this primary did not write. No answer counts as Recorded.</summary>
    /// <param name="expectsRemoval">The control plane may have removed the secondary from the record.</param>
    public async Task<RecordOutcome> PollAsync(bool expectsRemoval, CancellationToken token)
    {
        using Scope turn = await mutex.LockAsync(token);
        if (await ReadAsync(token) is not { } record || record.Term < options.Term.Value)
        {
            return RecordOutcome.Recorded;
        }

        if (IsOurs(record))
        {
            if (!uncertain && current is { } known && record.Candidates.Except(known.Candidates).Any())
            {
                await RevertFalseInSyncAsync(known, record, token);
            }
            else if (current?.Candidates.Except(record.Candidates).Any() == true)
            {
                // An edit keeps the revision. This primary must raise it before it degrades, so that the edit cannot be undone.
                uncertain = true;
                Remember(record);
            }
            else if ((expectsRemoval && record.Secondary.Length == 0 && current is { Secondary.Length: > 0 })
                || (!uncertain && record.Revision > current?.Revision && current.OtherSecondaries.Count > 0))
            {
                Remember(record);
            }

            return RecordOutcome.Recorded;
        }

        Remember(record);
        return RecordOutcome.Superseded;
    }

    /// <summary>
    /// Records Stale if the record says InSync, or may say so after an unanswered update. The update waits until
    /// <paramref name="isAllowed"/> returns true.
    /// </summary>
    public Task<RecordOutcome> SetStaleAsync(Func<bool> isAllowed, CancellationToken token) =>
        ChangeAsync(null, record => record.Candidates.Count > 0 || uncertain, MakeStale, token, isAllowed);

    /// <summary>Makes every other copy in sync Stale.</summary>
    public async Task<RecordOutcome> KeepOnlyAsync(string secondary, CancellationToken token)
    {
        Volatile.Write(ref keptOnly, secondary);
        try
        {
            return await SetAsync(secondary, record => record.WithoutCandidates(except: secondary), token);
        }
        finally
        {
            Volatile.Write(ref keptOnly, null);
        }
    }

    /// <summary>
    /// False also while an update is in flight that makes it Stale. The primary goes on without it when that is answered.
    /// </summary>
    public bool StaysInSync(string secondary) => (Volatile.Read(ref keptOnly) ?? secondary) == secondary && IsInSync(secondary);

    /// <summary>Does nothing unless another copy stays in sync.</summary>
    public Task<RecordOutcome> SetOneStaleAsync(string secondary, CancellationToken token) => SetAsync(
        null,
        record => record.IsInSync(secondary) && record.Candidates.Count > 1 ? record.WithState(secondary, SecondaryState.Stale) : record,
        token);

    public Task<RecordOutcome> CheckSecondaryAsync(string secondary, CancellationToken token) =>
        ChangeAsync(secondary, _ => false, record => record, token);

    /// <summary>Must complete before a resync copies its first byte.</summary>
    public Task<RecordOutcome> SetSyncingAsync(string secondary, bool isPartner, CancellationToken token) => SetAsync(
        secondary,
        record => (isPartner ? record.WithoutCandidates().Preferring(secondary) : record).WithState(secondary, SecondaryState.Syncing),
        token);

    public Task<RecordOutcome> SetInSyncAsync(string secondary, string content, CancellationToken token) =>
        SetAsync(secondary, record => record.WithState(secondary, SecondaryState.InSync) with { Content = content }, token);

    /// <summary>Names a newer generation of both copies. Does nothing unless the record says InSync.</summary>
    public Task<RecordOutcome> SetContentAsync(string secondary, string content, CancellationToken token) => ChangeAsync(
        secondary,
        record => record.SecondaryState == SecondaryState.InSync && record.Content != content,
        record => record with { Content = content },
        token);

    /// <summary>A disk that has rebooted, lost its cache or was accepted may be a snapshot that lacks a part of the fill.</summary>
    private VolumeRecord BeforeServing(VolumeRecord record) => record with
    {
        Initialized = record.Initialized || record.RecordId.Length > 0,
        Fill = isAccepted || lineage.Record is { HasNewLife: true } or { HasRebooted: true } ? record.Fill?.Restarted() : record.Fill,
    };

    /// <summary>An edited record must not make an outdated copy promotable. If the update fails, the next poll retries it.</summary>
    private async Task RevertFalseInSyncAsync(VolumeRecord known, VolumeRecord stored, CancellationToken token)
    {
        VolumeRecord actual = stored.Candidates.Except(known.Candidates).Aggregate(
            stored, (record, node) => record.WithState(node, known.ReplicatesTo(node) ? known.StateOf(node) : SecondaryState.Stale));
        if (await UpdateAsync(stored, actual, token) is { Done: true, Current: { } corrected })
        {
            Remember(corrected);
        }
    }

    /// <summary>
    /// A copy that has served degraded has no secondary in sync. After a reboot it may instead be a snapshot from before the end of the
    /// resync, and the attach decides. But then the record cannot name one of its former generations.
    /// </summary>
    private bool IsEditedToInSync(VolumeRecord record) =>
        record.SecondaryState == SecondaryState.InSync && lineage.Record is { ServedAlone: true } own
        && (own is { HasNewLife: false, MayBeReverted: false }
            || (own.UnchangedSince.IsNone && own.History.Any(id => id.ToString() == record.Content)));

    private static VolumeRecord MakeStale(VolumeRecord record) =>
        record.Secondary.Length == 0 ? record : record.WithoutCandidates() with { SecondaryState = SecondaryState.Stale };

    private Task<RecordOutcome> SetAsync(string? secondary, Func<VolumeRecord, VolumeRecord> change, CancellationToken token) =>
        ChangeAsync(secondary, record => uncertain || change(record) != record, change, token);

    /// <param name="secondary">The node that the record must name as secondary. Null accepts any.</param>
    private async Task<RecordOutcome> ChangeAsync(
        string? secondary,
        Func<VolumeRecord, bool> isNeeded,
        Func<VolumeRecord, VolumeRecord> change,
        CancellationToken token,
        Func<bool>? isAllowed = null)
    {
        TimeSpan pollPause = PollPauses.First;
        using Scope turn = await mutex.LockAsync(token);
        for (TimeSpan pause = options.ArbiterRetryFirst; ; pause = Longer(pause))
        {
            VolumeRecord? known = current;
            context.Tasks.Assert(known is not null, "a primary confirms its term before it changes the record");
            if (!IsOurs(known))
            {
                return RecordOutcome.Superseded;
            }

            if (secondary is not null && !Names(known, secondary))
            {
                // The control plane may have named it since.
                if (await ReadAsync(token) is not { } latest)
                {
                    await Task.Delay(pause, time, token);
                    continue;
                }

                Remember(latest);
                if (IsOurs(latest) && !Names(latest, secondary))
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
                pollPause = PollPauses.After(pollPause);
                if (pollPause == PollPauses.Longest && await ReadAsync(token) is { } newest && newest != known)
                {
                    Remember(newest);
                }

                continue;
            }

            // An unanswered update may still have been applied. The record is unknown until a later update is answered.
            uncertain = true;
            RecordChange answer = await UpdateAsync(known, change(known), token);
            if (answer.Current is null)
            {
                await Task.Delay(pause, time, token);
                continue;
            }

            // A conflict at the same revision is an edit, which may be undone. So this primary must still write its update.
            uncertain = !answer.Done && answer.Current.Revision == known.Revision;
            Remember(answer.Current);
            if (answer.Done)
            {
                return RecordOutcome.Recorded;
            }
        }
    }

    /// <summary>A secondary that is not an agent may have no name.</summary>
    private static bool Names(VolumeRecord record, string secondary) => record.Secondary == secondary || record.ReplicatesTo(secondary);

    private bool IsOurs(VolumeRecord record) =>
        record.Term == options.Term.Value && record.Primary == options.Node && !IsOfClone(record);

    /// <summary>The record names a generation that only a clone of this node can have begun. An edit keeps the revision.</summary>
    private bool IsOfClone(VolumeRecord record) =>
        hasClone || (current is { } known && record.Revision > known.Revision && record.Content != known.Content
            && record.Term == options.Term.Value && lineage.Record is { IsRolledBack: false } own && !own.Knows(record.Content));

    private void Remember(VolumeRecord record)
    {
        hasClone = IsOfClone(record);
        Volatile.Write(ref current, record);
        if (!hasClone)
        {
            lineage.NoteRecorded(record.Content);
        }

        lineage.Absent.KeepOnly(record.ReplicatesTo);
        context.Observer.RecordChanged(record);
    }

    private async ValueTask<VolumeRecord?> ReadAsync(CancellationToken token)
    {
        try
        {
            return await context.Tasks.GuardAsync(arbiter.ReadAsync(options.Uid, token));
        }
        catch (Exception) when (!token.IsCancellationRequested && context.Tasks.Crash is null)
        {
            return null;
        }
    }

    /// <summary>An exception counts as no answer, because waiting is always safe.</summary>
    private async ValueTask<RecordChange> UpdateAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        context.Tasks.Assert(
            expected.Term == options.Term.Value && expected.Primary == options.Node, "a primary updates only the record of its own term");
        context.Tasks.Assert(expected.PrimaryMayChangeTo(next), "only the control plane changes the term or names a copy");
        try
        {
            RecordChange answer = await context.Tasks.GuardAsync(arbiter.TryUpdateAsync(expected, next, token));
            HasUpdated |= answer.Done;
            return answer;
        }
        catch (Exception) when (!token.IsCancellationRequested && context.Tasks.Crash is null)
        {
            return RecordChange.NoRecord;
        }
    }

    private TimeSpan Longer(TimeSpan pause) => new Backoff(options.ArbiterRetryFirst, options.ArbiterRetryLast).After(pause);
}
