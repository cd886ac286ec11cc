using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Mutants;

namespace Colo.Simulation.Checks;

/// <summary>Reports the requests to a secondary to the checks. It sits below the planted bugs, so it sees the real traffic.</summary>
internal sealed class WatchedLink(IReplicationLink inner, AgentParts parts) : WrappedLink(inner)
{
    /// <summary>A secondary without a lineage gets a full copy, whatever it holds.</summary>
    private bool hasLineage;
    private LineageReport? report;
    private GenerationId[] generationsAtReport = [];
    private bool hasBegun;
    private bool isFurther;
    private long writesAtSyncPoint;

    /// <summary>The reads that were sent while another peer was leaving, less the generations that began for such a reason.</summary>
    private int unusedProbes;

    private bool IsPeerLeaving => !parts.Process.IsDead && parts.Machine.Agent?.Volume.Primary?.Replica.LeaveReason is not null;

    public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        unusedProbes += IsPeerLeaving ? 1 : 0;
        return base.ReadAsync(offsetBytes, destination);
    }

    public override async ValueTask<LineageReport?> ReadLineageAsync(CancellationToken token)
    {
        isFurther |= !hasBegun && parts.Machine.Agent?.Volume.Primary?.Replica.ServeState == ServeState.Replicating;
        generationsAtReport = [.. parts.Machine.Medium?.Generations ?? []];
        parts.Machine.BeforeLineageRead?.Invoke();
        report = parts.Profile.KeepsLineage ? await base.ReadLineageAsync(token) : null;
        if (report is null && parts.Profile.KeepsLineage)
        {
            parts.World.Violated(new("10 a lineage is never overlooked", $"{parts.Node} takes {PeerNode} for an agent without a lineage"));
        }

        hasLineage = report is { Record: var record } && (!record.Current.IsNone || record.History.Count > 0);
        return report;
    }

    public override async ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token)
    {
        IBlockDevice? digests = parts.Profile.OffersDigests ? await base.OpenDigestsAsync(token) : null;
        parts.Coverage.Count(digests is null ? "case:a resync cannot compare" : "case:a resync compares");
        return digests is null ? null : new WatchedDigests(digests, this);
    }

    public override async ValueTask<IBlockDevice?> OpenDamageAsync(CancellationToken token) =>
        await base.OpenDamageAsync(token) is { } damage ? DamageChecks.WatchMarks(damage, parts, parts.World.Machine(PeerNode)) : null;

    public override ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        Begin();
        Reaches(offsetBytes + source.Length);
        return base.WriteAsync(offsetBytes, source, flags);
    }

    public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        Begin();
        Reaches(range.End);
        return base.WriteZeroesAsync(range, flags);
    }

    public override async ValueTask<BlockStatus> FlushAsync()
    {
        parts.Machine.BeforeRemoteFlush?.Invoke();
        long asked = parts.World.Registers.Tick();
        BlockStatus status = await base.FlushAsync();
        if (status == BlockStatus.Ok && !parts.Process.IsDead)
        {
            parts.World.Clearing.Flushed(parts.Machine, PeerNode, asked);
        }

        return status;
    }

    public override ValueTask<BlockStatus> CheckpointAsync(long epoch)
    {
        if (isFurther && !parts.Process.IsDead && parts.World.Arbiter.Record?.IsInSync(PeerNode) == false)
        {
            parts.Coverage.Count(Faults.PeerSteps.Bound);
        }

        return base.CheckpointAsync(epoch);
    }

    public override async ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles)
    {
        if (settles && !parts.Process.IsDead)
        {
            JournalChecks.Settles(parts.World, parts.Machine, parts.World.Machine(PeerNode), writesAtSyncPoint);
        }

        if (!parts.Process.IsDead && parts.Machine.Agent?.Volume.Primary?.Replica is { Record: { } known } primary
            && known.Candidates.FirstOrDefault(node => parts.World.Machine(node).SyncPoint is var (from, stored)
                && from == primary && stored < number - 1) is { } behind)
        {
            parts.World.Violated(new("6 each candidate has the previous sync point", $"{PeerNode} gets {number} without {behind}"));
        }

        long writes = parts.Machine.Medium?.Writes ?? 0;
        PrimaryReplica? sender = parts.Machine.Agent?.Volume.Primary?.Replica;
        BlockStatus status = await base.StoreSyncPointAsync(number, settles);
        if (status == BlockStatus.Ok)
        {
            parts.World.Machine(PeerNode).SyncPoint = (sender, number);
        }

        // After a failure the primary repeats the number, and the secondary accepts it at most once. So the previous one stays.
        writesAtSyncPoint = status == BlockStatus.Ok ? writes : writesAtSyncPoint;
        if (!parts.Process.IsDead)
        {
            JournalChecks.SyncPointStored(parts.World, parts.Machine);
        }

        return status;
    }

    public override async ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token)
    {
        if (hasBegun && IsPeerLeaving && --unusedProbes < 0)
        {
            parts.World.Violated(new("8 a primary probes the copy that it keeps", $"{parts.Node} continues with {PeerNode}"));
        }

        if (!parts.Process.IsDead && parts.Machine.BeforeAnnouncement?.Invoke() is { Ticks: > 0 } stall)
        {
            await parts.Process.Time.DelayAsync(stall);
        }

        // The primary cannot know that the copy was replaced since its report. That is a violation only if the new copy accepts.
        if (hasBegun || isFurther)
        {
            await AnnounceWithoutMapAsync(announcement, token);
        }
        else if (parts.World.Machine(PeerNode).State?.Generation == report?.Record.Life)
        {
            Begin(announcement);
            await base.AnnounceAsync(announcement, token);
        }
        else
        {
            parts.Coverage.Count("case:an announcement is sent to a replaced copy");
            await base.AnnounceAsync(announcement, token);
            Begin(announcement);
        }

        parts.Machine.Attaches++;
        parts.World.Machine(PeerNode).SyncPoint = null;
        parts.World.Machine(PeerNode).Attaches++;
        if (parts.Machine.AnnouncementDelay > TimeSpan.Zero)
        {
            await parts.Process.Time.DelayAsync(parts.Machine.AnnouncementDelay);
        }
    }

    /// <summary>A further peer has no dirty map. A later announcement only renames the content of both disks.</summary>
    private async Task AnnounceWithoutMapAsync(LineageAnnouncement announcement, CancellationToken token)
    {
        World.Machine peer = parts.World.Machine(PeerNode);
        peer.Medium?.Generations.UnionWith(parts.Machine.Medium?.Generations ?? []);
        if (!hasBegun && !parts.Process.IsDead)
        {
            parts.World.Verifies.Heal(peer);
            parts.World.Forced.ResyncBegins(parts.Machine, peer, report);
            peer.HasLostWrites = false;
            parts.Coverage.Count(Faults.PeerSteps.Attached);
        }

        hasBegun = true;
        await base.AnnounceAsync(announcement, token);
    }

    private void Begin(LineageAnnouncement announcement)
    {
        if (parts.Process.IsDead)
        {
            return;
        }

        hasBegun = true;
        parts.World.Verifies.Heal(parts.World.Machine(PeerNode));

        // A user's resync overwrites an unrelated copy only if that is incomplete. It sets any other aside.
        bool isRequested = parts.World.Intent.Resync == PeerNode && report is { Record.Target.IsNone: false };
        parts.World.Ancestry.Begins(
            parts.Machine, parts.World.Machine(PeerNode), announcement, hasLineage && !isRequested ? AttachMode.Auto : AttachMode.Full,
            isRenamed: !announcement.IsEqual && !generationsAtReport.Contains(announcement.From));
        if (announcement.IsEqual)
        {
            parts.World.Forced.Rejoins(PeerNode);
        }
        else
        {
            parts.World.Forced.ResyncBegins(parts.Machine, parts.World.Machine(PeerNode), report);
        }

        parts.World.Clearing.Attached(parts.Machine, PeerNode);
    }

    /// <summary>Nothing is announced to a secondary without a lineage.</summary>
    private void Begin()
    {
        if (!hasBegun && !parts.Process.IsDead)
        {
            hasBegun = true;
            parts.World.Forced.ResyncBeginsUnannounced(parts.World.Machine(PeerNode));
        }
    }

    private void Reaches(long endBytes) => Faults.Outages.Resyncs(parts.World, parts.Node, PeerNode, endBytes);

    private sealed class WatchedDigests(IBlockDevice digests, WatchedLink link) : WrappedDevice(digests)
    {
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            link.Reaches((offsetBytes + destination.Length) * link.LengthBytes / LengthBytes);
            return base.ReadAsync(offsetBytes, destination);
        }
    }
}
