using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The state of one replica, and its term store. A change is durable when <see cref="UpdateAsync"/> returns.</summary>
/// <param name="halt">Stops the replica after an illegal change, which is not stored.</param>
public sealed class ReplicaMetadata(IReplicaStateFile file, TimeProvider time, Action<InvariantException>? halt = null)
    : ITermStore, ILayerList, IChecksumState
{
    /// <summary>The timeout of <see cref="TryUpdateAsync"/>. A healthy disk takes milliseconds.</summary>
    private static readonly TimeSpan UpdateTimeout = TimeSpan.FromSeconds(1);

    /// <summary>Longer than the pause between two attempts to change the record.</summary>
    private static readonly TimeSpan ProbeValidFor = TimeSpan.FromSeconds(3);

    private readonly SemaphoreSlim gate = new(1, 1);
    private volatile StoredReplica? current;
    private volatile Task pendingUpdate = Task.CompletedTask;
    private Task<long>? probe;

    public StoredReplica? Known => current;

    public StoredReplica Current => current ?? throw new InvalidOperationException("the state of this replica was not read yet");

    public async Task<StoredReplica?> GetOrLoadAsync() => current ?? await LoadAsync();

    public async Task<StoredReplica?> LoadAsync()
    {
        using Scope locked = await gate.LockAsync();
        return current = await file.ReadAsync();
    }

    public async Task BeginAsync(StoredReplica first)
    {
        using Scope locked = await gate.LockAsync();
        await file.BeginAsync(first);
        current = first;
    }

    /// <param name="change">Computes the new state.</param>
    /// <param name="always">Writes the file even if nothing changes, to prove that it is writable.</param>
    public async Task UpdateAsync(Func<StoredReplica, StoredReplica> change, bool always = false)
    {
        using Scope locked = await gate.LockAsync();
        StoredReplica next = change(Current);
        try
        {
            CheckChange(Current, next);
        }
        catch (InvariantException bug)
        {
            halt?.Invoke(bug);
            throw;
        }

        if (always || next != current)
        {
            await file.WriteAsync(next);
            current = next;
        }
    }

    /// <summary>Like <see cref="UpdateAsync"/>, for a caller that must not wait for a hung disk.</summary>
    /// <returns>False if the change is not stored, or not yet.</returns>
    public async Task<bool> TryUpdateAsync(Func<StoredReplica, StoredReplica> change)
    {
        try
        {
            // Do not queue up behind an earlier change that still waits for the disk.
            await pendingUpdate.WaitAsync(UpdateTimeout, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            if (!pendingUpdate.IsCompleted)
            {
                return false;
            }

            pendingUpdate = UpdateAsync(change);
            await pendingUpdate.WaitAsync(UpdateTimeout, time);
            return true;
        }
        catch (Exception e) when (e is IOException or TimeoutException)
        {
            return false;
        }
    }

    /// <summary>Rewrites the state. A write that takes too long counts for the next call, so that a slow disk passes in the end.</summary>
    public async Task<bool> IsWritableAsync()
    {
        Task<long> written = probe ??= ProbeAsync();
        await ((Task)written).WaitAsync(UpdateTimeout, time).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        probe = written.IsCompleted ? null : written;
        return written.IsCompletedSuccessfully && time.GetElapsedTime(await written) < ProbeValidFor;

        async Task<long> ProbeAsync()
        {
            await UpdateAsync(known => known, always: true);
            return time.GetTimestamp();
        }
    }

    /// <summary>Ends <see cref="StoredReplica.IsAcceptedByUser"/>. Waits for the disk only if it is set.</summary>
    internal Task EndConsentAsync() =>
        Known is { IsAcceptedByUser: true } ? UpdateAsync(known => known with { IsAcceptedByUser = false }) : Task.CompletedTask;

    /// <summary>Call this after the files were deleted or moved away.</summary>
    public void Forget() => current = null;

    public ValueTask<Term> ReadAsync() => new(Known is { HighestTerm: > 0 } known ? new Term(known.HighestTerm) : Term.None);

    public async ValueTask WriteAsync(Term term) =>
        await UpdateAsync(known => term.Value > known.HighestTerm ? known with { HighestTerm = term.Value } : known);

    IReadOnlyList<StoredLayer> ILayerList.Layers => Current.Layers;

    Task ILayerList.StoreAsync(IReadOnlyList<StoredLayer> layers) => UpdateAsync(known => known with { Layers = layers }, always: true);

    bool IChecksumState.HasChecksums => Current.HasChecksums;

    Task IChecksumState.StoreAsync(bool hasChecksums) => UpdateAsync(known => known with { HasChecksums = hasChecksums });

    private static void CheckChange(StoredReplica former, StoredReplica next)
    {
        (ReplicaSpec from, ReplicaSpec to) = (former.Spec, next.Spec);
        Invariant.Assert(next.HighestTerm >= former.HighestTerm, "the highest term never falls");
        Invariant.Assert(to.Term == from.Term || to.Term >= former.HighestTerm, "a replica never enters an outdated term");
        Invariant.Assert(to.Term == from.Term || next.HighestTerm >= to.Term, "a new term fences all older ones");
        Invariant.Assert(to.Role == from.Role || to.Term > from.Term, "a replica has one role in a term");
        Invariant.Assert(to.Role == from.Role || next.Promoting == (to.Role == Role.Primary), "only a promotion makes a primary");
        Invariant.Assert(
            to.Role == from.Role || !former.NeedsBuffers || next.IsMixture, "a disk whose commit is abandoned counts as inconsistent");
        Invariant.Assert(to.Term == from.Term || next is { Started: false, Stopped: false }, "replication starts again in each term");
        Invariant.Assert(to.SizeBytes >= from.SizeBytes, "a disk never shrinks");
        Invariant.Assert(to.SizeBytes == from.SizeBytes || next.GrowsFromBytes > 0, "a growth is stored before the files grow");
        Invariant.Assert(next.RecordRevision >= former.RecordRevision, "a replica never forgets a revision of the record");
        Invariant.Assert(next.FillRound >= former.FillRound, "a replica never returns to an earlier fill");
    }
}
