using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.World;

namespace Colo.Simulation.Mutants;

/// <summary>Each of these breaks one rule of src/Colo.Replication/COPIES.md.</summary>
internal static class ThreeCopies
{
    private const long Mixed = Profile.FirstThreeCopySeed, Losses = Mixed + Profile.FirstSingleLossSeed, Outages = Profile.FirstOutageSeed;

    public static IReadOnlyDictionary<string, Func<Mutant>> All { get; } = new Dictionary<string, Func<Mutant>>(StringComparer.Ordinal)
    {
        ["two-of-three"] = () => OnFurther(Losses, (link, parts) => new Links.AnsweredEarly(link, parts)),
        ["further-peer-gets-no-intent"] = () => OnFurther(Losses, (link, _) => new Journals.IntentNotSent(link)),
        ["further-peer-not-flushed"] = () => OnFurther(Losses, (link, _) => new Links.NoFlush(link)),
        ["further-peer-gets-no-sync-point"] = () => OnFurther(Outages, (link, _) => new NoSyncPoints(link)),
        ["further-peer-in-sync-too-early"] = () => OnUpdates((_, next) =>
            next is { SecondaryState: SecondaryState.InSync, OtherSecondaries: [{ State: SecondaryState.Syncing, Node: var node }] }
                ? next.WithState(node, SecondaryState.InSync)
                : next),
        ["leaving-peer-stays-in-sync"] = () => OnUpdates((expected, next) =>
            (expected.Candidates.Count, next.Candidates.Count) is (2, 1) ? next.WithSecondaries(expected.Secondaries) : next),
        ["only-one-copy-made-stale"] = () => OnUpdates((expected, next) =>
            (expected.Candidates.Count, next.Candidates.Count) is (2, 0) ? expected.WithoutCandidates(expected.Candidates[1]) : next),
        ["primary-removes-a-copy"] = () => OnUpdates((expected, next) =>
            (expected.Candidates.Count, next.Candidates.Count) is (2, 1) ? next with { OtherSecondaries = [] } : next),
        ["remaining-peer-not-probed"] = () => new Bug { FirstSeed = Losses, Link = (link, parts) => new NoProbes(link, parts) },
        ["sync-points-while-leaving"] = () => new Bug { FirstSeed = Losses, Link = (link, parts) => new SyncPointsGoOn(link, parts) },
        ["awaited-copies-rebuilt-as-stale"] = () => new NoneAwaited { FirstSeed = Losses },
        ["takeover-adds-a-copy-in-sync"] = () => new TakeoverAddsCandidate { FirstSeed = Losses },
        ["generation-kept-after-leaving"] = () => new GenerationKept { FirstSeed = Losses },
        ["absent-copy-starts-the-map"] = () => new AbsenceStartsMap { FirstSeed = Losses },
        ["survivors-taken-as-equal"] = () => new Bug
        {
            FirstSeed = Outages,
            Link = (link, _) => new MisreadLineage(link, report => report with { Journal = report.Journal is null ? null : [] }),
        },
        ["absence-not-marked"] = () => OnAbsence(Losses, (_, absence, _) => absence.Changed.ClearAll()),
        ["absence-forgotten"] = () => OnAbsence(Outages, (all, absence, _) => all.End(absence.Node)),
        ["absence-fits-any-copy"] = () => OnAbsence(Mixed + 40, (all, absence, peer) =>
            all.Begin(absence with { Generations = [peer.Current], MinSyncPoint = 0, MaxSyncPoint = long.MaxValue })),
    };

    private static Bug OnFurther(long firstSeed, Func<IReplicationLink, AgentParts, IReplicationLink> plant) => new()
    {
        FirstSeed = firstSeed,
        Link = (link, parts) => PrimaryOf(parts)?.ServeState == ServeState.Replicating ? plant(link, parts) : link,
    };

    private static Bug OnUpdates(Func<VolumeRecord, VolumeRecord, VolumeRecord> plant) => new() { FirstSeed = Losses, Update = plant };

    /// <summary>Changes the absence of a copy when that returns.</summary>
    private static Bug OnAbsence(long firstSeed, Action<Absences, Absence, LineageRecord> plant) => new()
    {
        FirstSeed = firstSeed,
        Link = (link, parts) => new MisreadLineage(link, report =>
        {
            if (PrimaryOf(parts) is { } primary && LineageOf(primary).Absent is var all && all.Of(link.PeerNode) is { } absence)
            {
                plant(all, absence, report.Record);
            }

            return report;
        }),
    };

    private static PrimaryReplica? PrimaryOf(AgentParts parts) => parts.Machine.Agent?.Volume.Primary?.Replica;

    /// <summary>An absence is never stored or sent, so no wrapper can reach it.</summary>
    [UnsafeAccessor(UnsafeAccessorKind.Field, Name = "lineage")]
    private static extern ref ReplicaLineage LineageOf(PrimaryReplica primary);

    private sealed class Bug : Mutant
    {
        public Func<IReplicationLink, AgentParts, IReplicationLink> Link { get; init; } = (link, _) => link;

        /// <summary>Changes what is stored. The primary believes that its own update was.</summary>
        public Func<VolumeRecord, VolumeRecord, VolumeRecord> Update { get; init; } = (_, next) => next;

        public override IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => Link(link, parts);

        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => new WrappedUpdates(record, async (old, next, send) =>
        {
            RecordChange change = await send(Update(old, next));
            return change.Done ? change with { Current = next with { Revision = change.Current!.Revision } } : change;
        });
    }

    private sealed class NoProbes(IReplicationLink inner, AgentParts parts) : WrappedLink(inner)
    {
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
            offsetBytes == 0 && PrimaryOf(parts)?.LeaveReason is not null ? new(BlockStatus.Ok) : base.ReadAsync(offsetBytes, destination);
    }

    /// <summary>The remaining peer gets two sync points while the leaving one is still a candidate.</summary>
    private sealed class SyncPointsGoOn(IReplicationLink inner, AgentParts parts) : WrappedLink(inner)
    {
        private long last;

        public override ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) =>
            base.StoreSyncPointAsync(last = number, settles);

        public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            for (int more = 1; more <= 2 && last > 0 && PrimaryOf(parts)?.LeaveReason is not null; more++)
            {
                await base.StoreSyncPointAsync(last + more, settles: false);
            }

            return await base.ReadAsync(offsetBytes, destination);
        }
    }

    private sealed class NoneAwaited : Mutant
    {
        public override ObservedAgent Change(ObservedAgent observed)
        {
            foreach (PeerReport peer in observed.Volume?.Peers ?? [])
            {
                peer.Candidate = false;
            }

            return observed;
        }
    }

    private sealed class TakeoverAddsCandidate : Mutant
    {
        public override IVolumeRecordStore Wrap(IVolumeRecordStore record) => new WrappedUpdates(record, (old, next, send) => send(
            next.Term > old.Term && next.OtherSecondaries is [var other] ? next.WithState(other.Node, SecondaryState.InSync) : next));
    }

    private sealed class GenerationKept : Mutant
    {
        public override GenerationId Draw(GenerationId drawn, AgentParts parts) =>
            PrimaryOf(parts)?.LeaveReason is null ? drawn : parts.Machine.Lineage!.Record.Current;
    }

    /// <summary>A restarted primary that finds a dirty map does not recover lost writes from the copy in sync.</summary>
    private sealed class AbsenceStartsMap : Mutant
    {
        public override ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => new WithMap(lineage, parts);

        private sealed class WithMap(ILineageStore inner, AgentParts parts) : WrappedLineage(inner)
        {
            public override ValueTask WriteAsync(LineageRecord record) => base.WriteAsync(
                record is { Attached: true, Base.IsNone: true, History: [var shared, ..] }
                && parts.World.Arbiter.Record is { Candidates.Count: 1, OtherSecondaries: [{ State: SecondaryState.Stale }] }
                    ? record with { Base = shared }
                    : record);
        }
    }
}
