using Colo.Contracts;

namespace Colo.Control;

/// <summary>One snapshot that is to be taken.</summary>
/// <param name="Owner">The UID of its object.</param>
public sealed record SnapshotOrder(SnapshotReconciler Volume, string Owner, SnapshotLimits Limits)
{
    /// <summary>The encoded definition of the VM. Each copy stores it before the cut, unless its agent is outdated.</summary>
    public string? VmDefinition { get; init; }
}

public sealed partial class SnapshotReconciler
{
    /// <summary>
    /// Takes one snapshot, or a group with one point in time. The caller must then record each ID in its object, unless that has one
    /// already. A later reconcile removes the attempts whose ID was not recorded.
    /// </summary>
    /// <returns>The snapshots, in the order of the orders.</returns>
    /// <exception cref="SnapshotException">No snapshot was taken.</exception>
    public static Task<IReadOnlyList<SnapshotIdentity>> TakeAsync(IReadOnlyList<SnapshotOrder> orders, CancellationToken token) =>
        TakeAsync(orders, cut => cut(), token);

    /// <inheritdoc cref="TakeAsync(IReadOnlyList{SnapshotOrder}, CancellationToken)"/>
    /// <param name="around">Runs the cut, once all copies have prepared it. If it throws, the attempt is discarded.</param>
    public static async Task<IReadOnlyList<SnapshotIdentity>> TakeAsync(
        IReadOnlyList<SnapshotOrder> orders, Func<Func<Task>, Task> around, CancellationToken token)
    {
        if (orders.DistinctBy(order => order.Volume.Uid, StringComparer.Ordinal).Count() < orders.Count)
        {
            throw new SnapshotException(SnapshotRefusal.InvalidGroup, "the group names a volume twice");
        }

        List<SemaphoreSlim> held = [];
        try
        {
            // A fixed order prevents a deadlock between two groups.
            foreach (SnapshotOrder order in orders.OrderBy(order => order.Volume.Uid, StringComparer.Ordinal))
            {
                await order.Volume.turn.WaitAsync(token);
                held.Add(order.Volume.turn);
            }

            return await CutAsync(await Task.WhenAll(orders.Select(order => order.Volume.AdmitAsync(order, token))), around, token);
        }
        finally
        {
            held.ForEach(each => each.Release());
        }
    }

    /// <summary>All primaries of a group hold their writes until the last one has switched.</summary>
    private static async Task<IReadOnlyList<SnapshotIdentity>> CutAsync(
        Attempt[] attempts, Func<Func<Task>, Task> around, CancellationToken token)
    {
        try
        {
            SnapshotIdentity[] taken = [];
            long time = attempts.Max(attempt => attempt.EarliestTime);
            await Task.WhenAll(attempts.Select(attempt => attempt.PrepareAsync(time, token)));
            await around(async () =>
            {
                await Task.WhenAll(attempts.Select(attempt => attempt.SwitchAsync(hold: attempts.Length > 1, token)));
                taken = await Task.WhenAll(attempts.Select(attempt => attempt.CompleteAsync(token)));
            });
            return taken;
        }
        catch (SnapshotException)
        {
            await Task.WhenAll(attempts.Select(attempt => attempt.DiscardAsync(token)));
            throw;
        }
    }

    private async Task<Attempt> AdmitAsync(SnapshotOrder order, CancellationToken token)
    {
        SnapshotInput input = await ReadAsync([], [], token);
        RequireFilled(input.Record);
        string node = input.Record.Primary;
        SnapshotCopy primary = input.CopyOn(node)
            ?? throw new SnapshotException(SnapshotRefusal.VolumeNotReady, $"its primary on {node} does not answer");

        // An unrecorded attempt of the same object is removed only after this one has succeeded, so it must not prevent that.
        RequireWithin(order.Limits, [.. primary.Complete.Where(r => !r.Snapshot.IsTemporary && r.Snapshot.Owner != order.Owner)]);

        // The snapshot is crash-consistent without this. With it, it also has the files that a pod has only just written.
        await Task.WhenAll(input.Record.Consumers.Select(consumer => TryAsync(
            CallAsync(consumer.Node, (agent, options) => agent.SyncFilesystemAsync(new() { Uid = uid }, options), token))));
        return new(this, input, order.Owner, order.VmDefinition);
    }

    private static void RequireWithin(SnapshotLimits limits, SnapshotReport[] existing)
    {
        long usedBytes = existing.Sum(report => report.UsedBytes);
        string? excess = existing.Length >= limits.MaxCount ? $"the volume has {existing.Length} snapshots (spec.snapshots.maxCount)"
            : usedBytes > limits.MaxSize?.Bytes ? $"the volume's snapshots take more than {limits.MaxSize} (spec.snapshots.maxSize)"
            : null;
        if (excess is not null)
        {
            throw new SnapshotException(SnapshotRefusal.LimitReached, $"{excess}. Delete one, or raise the limit");
        }
    }

    private static async Task<bool> TryAsync(Task call)
    {
        try
        {
            await call;
            return true;
        }
        catch (SnapshotException)
        {
            return false;
        }
    }

    /// <summary>One attempt on one volume. It succeeds without a secondary, which then fetches the snapshot.</summary>
    private sealed class Attempt(SnapshotReconciler volume, SnapshotInput input, string owner, string? definition)
    {
        private readonly SnapshotIdentity snapshot = new() { Id = SnapshotIdentity.IdOf(volume.DrawNumber()), Owner = owner };
        private string[] prepared = [];

        /// <summary>Later than all known snapshots, even if this clock is behind that of a former operator.</summary>
        public long EarliestTime => input.Copies.SelectMany(copy => copy.Reports).Select(report => report.Snapshot.TimeUnixMilliseconds + 1)
            .Append(volume.Now.ToUnixTimeMilliseconds()).Max();

        private VolumeRecord Record => input.Record;

        public async Task PrepareAsync(long time, CancellationToken token)
        {
            snapshot.TimeUnixMilliseconds = time;
            Task<string?[]> secondaries = Task.WhenAll(
                Record.Candidates.Where(node => input.CopyOn(node) is not null).Select(node => TryPrepareSecondaryAsync(node, token)));
            await Task.WhenAll(secondaries, PrepareOnAsync(Record.Primary, token));
            prepared = [.. (await secondaries).OfType<string>()];
        }

        public Task<CutSnapshotReply> SwitchAsync(bool hold, CancellationToken token) =>
            StepAsync(Record.Primary, CutStep.Switch, token, hold);

        public async Task<SnapshotIdentity> CompleteAsync(CancellationToken token)
        {
            CutSnapshotReply reply = await StepAsync(Record.Primary, CutStep.Complete, token);
            await Task.WhenAll(prepared.Select(node => TryAsync(StepAsync(node, CutStep.Complete, token))));
            return new(snapshot) { SizeBytes = reply.Snapshot?.SizeBytes ?? 0 };
        }

        /// <summary>A later reconcile removes what these calls miss.</summary>
        public Task<bool[]> DiscardAsync(CancellationToken token) =>
            Task.WhenAll(input.Copies.Select(
                copy => TryAsync(volume.RemoveAsync(new(copy.Node, snapshot.Id, OnlyIfCutting: false), input.Record, token))));

        /// <summary>A lack of room fails the attempt, because the secondary could not fetch the snapshot either.</summary>
        private async Task<string?> TryPrepareSecondaryAsync(string node, CancellationToken token)
        {
            try
            {
                await PrepareOnAsync(node, token);
                return node;
            }
            catch (SnapshotException e) when (e.Reason != SnapshotRefusal.NoSpace)
            {
                return null;
            }
        }

        private async Task PrepareOnAsync(string node, CancellationToken token)
        {
            await StepAsync(node, CutStep.Prepare, token);
            if (definition is not null && !input.CopyOn(node)!.IsOutdated)
            {
                await volume.StoreDefinitionAsync(node, snapshot.Id, definition, token);
            }
        }

        private Task<CutSnapshotReply> StepAsync(string node, CutStep step, CancellationToken token, bool hold = false)
        {
            CutSnapshotRequest request = new()
            {
                Uid = volume.Uid,
                Term = Record.Term,
                Step = step,
                Snapshot = snapshot,
                WithSecondary = prepared.Length > 0,
                Hold = hold,
            };
            return volume.CallAsync(node, (agent, options) => agent.CutSnapshotAsync(request, options), token);
        }
    }
}
