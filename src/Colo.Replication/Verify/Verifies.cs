using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <param name="First">See <see cref="VerifyRun.First"/>.</param>
internal sealed record VerifyOrder(string Id, long BytesPerSecond, IReadOnlyList<BlockRange> First);

/// <summary>Runs the verifies of one primary, one at a time.</summary>
internal sealed class Verifies(PrimaryContext context, OwnDisk disk, ReadRepair repair)
{
    private static readonly TimeSpan ShareRetry = TimeSpan.FromSeconds(5);

    private readonly Lock starting = new();
    private volatile VerifyJob? last;
    private volatile VerifyJob? lastCheck;
    private long formerDifferentBytes;

    public VerifyJob? Last => last;

    /// <summary>Bytes that differed, in all comparisons since this replica was opened.</summary>
    public long DifferentBytes
    {
        get
        {
            lock (starting)
            {
                return formerDifferentBytes + (last?.DifferentBytes ?? 0);
            }
        }
    }

    /// <summary>Bytes that the last verify has left different. A choice does not change them.</summary>
    public long UnsavedBytes => lastCheck?.UnsavedBytes ?? 0;

    /// <summary>
    /// Either copy came back from a power loss. It looks the same if its machine was reverted to a snapshot, but then it also lacks
    /// flushed writes, which no map names. Or a repair was interrupted. False while a verify runs.
    /// </summary>
    public bool IsWantedWith(PeerReplica? peer) => peer is { IsVerified: false } && disk.Lineage.Record.NeedsVerify;

    /// <param name="peers">Those in sync. The partner comes first.</param>
    /// <param name="isAlone">The volume has no other copy.</param>
    /// <param name="requireUnused">Throws if a choice must not change the disk now.</param>
    public void Start(VerifyOrder order, PeerReplica[] peers, bool isAlone, Action requireUnused)
    {
        (string id, long bytesPerSecond, IReadOnlyList<BlockRange> first) = order;
        lock (starting)
        {
            if (last is { Progress: { State: VerifyState.Running } running } latest)
            {
                latest.Limit.BytesPerSecond = latest.Id == id
                    ? bytesPerSecond
                    : throw new ReplicationException(ReplicationFault.WrongState, $"a verify has been running since {running.Started:u}");
                return;
            }

            if (last is { Id: var latestId, Progress.State: VerifyState.Completed } && latestId == id)
            {
                // A retry of a call that has already completed.
                return;
            }

            BlockChoice? choice = VerifyId.ChoiceOf(id);
            if (peers is [] && !isAlone)
            {
                string need = choice is null ? "so there is nothing to compare with" : "and a choice must reach both copies";
                throw new ReplicationException(ReplicationFault.WrongState, $"the secondary is not in sync, {need}");
            }

            if (choice == BlockChoice.Other)
            {
                requireUnused();
            }

            ResyncLimit limit = new(bytesPerSecond);
            CancellationTokenSource stop =
                CancellationTokenSource.CreateLinkedTokenSource([context.Tasks.Closing, .. peers.Select(peer => peer.Stopped)]);
            VerifyJob job = choice is not null
                ? new ChoiceRun(id, peers, context, disk, repair, stop.Token) { Limit = limit, RequireUnused = requireUnused }
                : peers is [] ? new SingleCopyScan(id, context, disk) { Limit = limit }
                : new VerifyRun(id, peers, context, disk, repair, stop.Token) { Limit = limit, First = first };
            PeerReplica? wantedWith = choice is null ? peers.Take(1).FirstOrDefault(IsWantedWith) : null;
            Array.ForEach(peers, peer => peer.BeginVerify(job));
            wantedWith?.IsVerified = true;
            formerDifferentBytes = DifferentBytes;
            (last, lastCheck) = (job, choice is null ? job : lastCheck);
            context.Tasks.Own(Task.Run(() => RunAsync(job, peers, wantedWith, stop)));
        }
    }

    /// <summary>Copies the saved blocks to a peer that was just attached, in the background.</summary>
    public void ShareSavedBlocks(PeerReplica peer)
    {
        if (!context.Options.SavedBlocks.IsEmpty)
        {
            context.Tasks.Own(Task.Run(() => ShareAsync(peer)));
        }
    }

    private async Task ShareAsync(PeerReplica peer)
    {
        using CancellationTokenSource stop = CancellationTokenSource.CreateLinkedTokenSource(peer.Stopped, context.Tasks.Closing);
        while (!stop.IsCancellationRequested && !await TryShareAsync(peer, stop.Token))
        {
            await Task.Delay(ShareRetry, context.Time, stop.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }
    }

    private async Task<bool> TryShareAsync(PeerReplica peer, CancellationToken token)
    {
        try
        {
            List<SavedBlock> blocks = await context.Options.SavedBlocks.ReadAllAsync();
            await using IBlockDevice? remote =
                blocks.Count == 0 ? null : await peer.Link.OpenSnapshotCheckAsync(SavedBlockDevice.Id, token);
            return remote is null
                || await SavedBlockDevice.AddToAsync(remote, blocks).WaitAsync(token) is BlockStatus.Ok or BlockStatus.NoSpace;
        }
        catch (Exception e) when (e is ReplicationException or IOException or OperationCanceledException)
        {
            return false;
        }
    }

    private async Task RunAsync(VerifyJob job, PeerReplica[] peers, PeerReplica? wantedWith, CancellationTokenSource stop)
    {
        bool hasEnded = await job.RunAsync(interrupted: () => wantedWith?.IsVerified = false);
        stop.Dispose();
        context.Observer.VerifyEnded(job.Progress);

        // A difference was saved only on the two copies that were compared.
        Array.ForEach(peers.Length > 1 ? peers : [], ShareSavedBlocks);
        try
        {
            await (hasEnded && wantedWith is { IsVerified: true } ? disk.Lineage.VerifiedAsync(wantedWith.Number) : default);
        }
        catch (IOException)
        {
            // The verify is repeated after the next attach.
        }
    }
}
