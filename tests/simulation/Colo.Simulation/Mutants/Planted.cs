using Colo.Blocks;
using Colo.Contracts;
using Colo.Control;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.World;

namespace Colo.Simulation.Mutants;

/// <summary>The planted bugs by name.</summary>
internal static class Planted
{
    public static IReadOnlyDictionary<string, Func<Mutant>> All { get; } = new SortedDictionary<string,
    Func<Mutant>>(ThreeCopies.All.ToDictionary(), StringComparer.Ordinal)
    {
        ["secondary-switches-late"] = () => new SnapshotBugs.SecondarySwitchesLate(),
        ["earlier-snapshot-recorded"] = () => new SnapshotBugs.EarlierSnapshotRecorded(),
        ["group-not-held"] = () => new SnapshotBugs.GroupNotHeld(),
        ["layer-not-flushed"] = () => new SnapshotBugs.LayerNotFlushed(),
        ["last-change-missed"] = () => new SnapshotBugs.LastChangeMissed(),
        ["former-copy-deleted-with-snapshots"] = () => new SnapshotBugs.FormerCopyDeleted(),
        ["revert-completed-early"] = () => new SnapshotBugs.RevertCompletedEarly(),
        ["deferred-writes-forgotten"] = () => new SnapshotBugs.OfSnapshots { ReplaysDeferredWrites = false },
        ["loser-not-saved"] = () => new Mutant { SavesBlocks = false },
        ["damage-returned"] = () => new ChecksumBugs.OfChecksums { Guest = (disk, parts) => new ChecksumBugs.UncheckedReads(disk, parts) },
        ["secondarys-damage-returned"] = () =>
            new ChecksumBugs.OfChecksums { Target = (disk, parts) => new ChecksumBugs.UncheckedReads(disk, parts) },
        ["partial-write-hides-damage"] = () =>
            new ChecksumBugs.OfChecksums { Guest = (disk, parts) => new ChecksumBugs.UncheckedEdges(disk, parts) },
        ["partly-written-damage-stays"] = () => new ChecksumBugs.PartlyWrittenNotRepaired(),
        ["lost-checksums-trusted"] = () => new ChecksumBugs.OfChecksums { DropsCacheOfChecksums = false },
        ["checksum-extents-not-logged"] = () =>
            new ChecksumBugs.OfChecksums { File = (file, _) => new ChecksumBugs.ExtentsNotLogged(file) },
        ["checksum-header-not-durable"] = () =>
            new ChecksumBugs.OfChecksums { File = (file, _) => new ChecksumBugs.HeaderNotDurable(file) },
        ["checksums-not-flushed"] = () => new ChecksumBugs.OfChecksums { File = (file, _) => new Devices.NoFlush(file) },
        ["damage-not-stored"] = () => new ChecksumBugs.OfChecksums
        {
            File = (file, content) =>
                new ChecksumBugs.OtherEntries(file, content, (_, next) => next == BlockSum.Lost ? next : next.Expected),
        },
        ["healing-not-stored"] = () => new ChecksumBugs.OfChecksums
        {
            File = (file, content) => new ChecksumBugs.OtherEntries(file, content, (stored, next) => stored.IsDamaged ? stored : next),
        },
        ["good-copy-not-read"] = () =>
            new ChecksumBugs.OfChecksums { Link = (link, parts) => new ChecksumBugs.PeerNotRead(link, parts, inResync: false) },
        ["resync-spoils-good-copy"] = () =>
            new ChecksumBugs.OfChecksums { Link = (link, parts) => new ChecksumBugs.PeerNotRead(link, parts, inResync: true) },
        ["resync-skips-damage"] = () =>
            new ChecksumBugs.OfChecksums { Link = (link, _) => new ChecksumBugs.DamageNotCarried(link, skips: true) },
        ["resync-stops-at-damage"] = () =>
            new ChecksumBugs.OfChecksums { Link = (link, _) => new ChecksumBugs.DamageNotCarried(link, skips: false) },
        ["flush-skipped"] = () => new OnDisk((disk, _) => new Devices.NoFlush(disk)),
        ["forward-error-swallowed"] = () => new OnDisk((disk, role) => role == Role.Secondary ? new Devices.ErrorsSwallowed(disk) : disk),
        ["acknowledged-before-the-arbiter"] = () => new OnUpdates((expected, next, ask) =>
        {
            Task<RecordChange> asked = ask(next);
            if (next.SecondaryState != SecondaryState.Stale)
            {
                return asked;
            }

            // The update is sent, but not awaited.
            _ = asked.ContinueWith(static late => _ = late.Exception, TaskScheduler.Default);
            return Task.FromResult(new RecordChange(true, next with { Revision = next.Revision + 1 }));
        }),
        ["no-answer-is-yes"] = () => new OnUpdates(async (expected, next, ask) =>
        {
            try
            {
                return await ask(next);
            }
            catch (IOException)
            {
                return new RecordChange(true, next);
            }
        }),
        ["in-sync-too-early"] = () => new OnUpdates((expected, next, ask) =>
            ask(next.SecondaryState == SecondaryState.Syncing ? next with { SecondaryState = SecondaryState.InSync } : next)),
        ["late-update-not-fenced"] = () => new OnUpdates((expected, next, ask) =>
            next with { Revision = expected.Revision } == expected ? Task.FromResult(new RecordChange(true, expected)) : ask(next)),
        ["resync-skips-local-flush"] = () => new SkipsFlush(primary => primary.ResyncProgress is { State: ResyncState.Copying }),
        ["verify-skips-local-flush"] = () => new SkipsFlush(primary => primary.VerifyProgress is { State: VerifyState.Running }),
        ["failed-flush-not-seen"] = () => new Mutant { SeesFailedFlush = false },
        ["interrupted-flush-not-seen"] = () => new Mutant { SeesInterruptedFlush = false },
        ["former-connection-not-cut"] = () => new Mutant { CutsFormerConnection = false },
        ["ended-guests-request-carried-out"] = () => new Mutant { EndsRequestsWithGuest = false },
        ["dead-guests-late-writes-taken"] = () => new Mutant { ProbesFormerGuests = false },
        ["consumers-former-connection-not-cut"] = () => new Mutant { CutsFormerFront = false, FirstSeed = Profile.FirstPodSeed },
        ["revoked-token-accepted"] = () => new RevokedTokenAccepted { FirstSeed = Profile.FirstPodSeed },
        ["remote-guest-not-fenced"] = () => new Mutant { CutsRemoteGuests = false, FirstSeed = Profile.FirstFollowingSeed },
        ["incoming-guest-fences"] = () => new Mutant { GuardsIncoming = false, FirstSeed = Profile.FirstMigrationSeed },
        ["dropped-target-accepted"] = () => new Mutant { DropsTargets = false, FirstSeed = Profile.FirstMigrationSeed },
        ["trigger-does-nothing"] = () => new Mutant { TriggersCheckpoints = false, FirstSeed = Profile.FirstLockstepSeed },
        ["follower-not-awaited"] = () => new FollowerNotAwaited { FirstSeed = Profile.FirstLockstepSeed },
        ["followers-token-not-raised"] = () => new TokenNotRaised { FirstSeed = Profile.FirstLockstepSeed },
        ["commit-without-fua"] = () => new Mutant { CommitsWithFua = false, FirstSeed = Profile.FirstCommitSeed },
        ["writes-not-paced"] = () => new Mutant { PacesWrites = false, FirstSeed = Profile.FirstPacedSeed },
        ["slow-disk-taken-for-failed"] = () => new SlowDiskTakenForFailed(),
        ["remount-not-seen"] = () => new Mutant { SeesRemounts = false },
        ["hung-disk-not-noticed"] = () => new Mutant { WaitsForState = false },
        ["deleted-without-consent"] = () => new DeletedWithoutConsent(),
        ["record-not-watched"] = () => new RecordNotWatched(),
        ["verify-repairs-nothing"] = () => new OnLink((link, parts) => new Links.NoRepair(link, parts)),
        ["secondarys-data-taken-for-a-hole"] = () => new OnLink((link, _) => new OnlyHoles(link)) { FirstSeed = Profile.FirstSparseSeed },
        ["revision-ignored"] = () => new RevisionIgnored(),
        ["smaller-copy-serves"] = () => new SizeIgnored(),
        ["older-copy-serves"] = () => new ContentIgnored(),
        ["empty-replica-allowed"] = () => new EmptyReplicaAllowed(),
        ["stale-promoted"] = () => new OnRecord(record =>
            record.SecondaryState == SecondaryState.Stale ? record with { SecondaryState = SecondaryState.InSync } : record),
        ["old-term-forwards-taken"] = () =>
            new OnTarget((target, parts) => new Devices.RefusalIgnored(target, parts)) { CutsFormerPrimary = false },
        ["applied-late"] = () => new OnTarget((target, parts) => new Devices.AppliedLate(target, parts)),
        ["fenced-goes-on"] = () => new OnGuest((replica, parts) => new Devices.RefusalIgnored(replica, parts)),
        ["hidden-forgets"] = () => new OnEpochs(pair => pair with { Hidden = new Overlays.Forgets(pair.Hidden) }),
        ["adopted-holes-are-data"] = () => new OnEpochs(pair => pair with { Hidden = new Overlays.AllHeld(pair.Hidden) }),
        ["failed-buffer-flush-ignored"] = () => new OnBuffersInPool(store => new(store, pair => pair) { IgnoresFailedFlush = true }),
        ["buffers-closed-unflushed"] = () => new OnBuffersInPool(store => new(store, pair => pair) { IsInPool = false }),
        ["forward-answered-early"] = () => new OnLink((link, parts) => new Links.AnsweredEarly(link, parts)),
        ["forward-lost"] = () => new OnLink((link, parts) => new Links.NowAndThenLost(link, parts)),
        ["zeroes-not-forwarded"] = () => new OnLink((link, _) => new Links.NoZeroes(link)),
        ["secondary-flush-skipped"] = () => new OnLink((link, _) => new Links.NoFlush(link)),
        ["checkpoint-not-sent"] = () => new OnLink((link, _) => new Links.NoCheckpoint(link)),
        ["mark-lost"] = () => new OnLineage((store, parts) => new Lineages.MarksLost(store, parts)),
        ["mark-late"] = () => new OnLineage((store, parts) => new Lineages.MarksLate(store, parts)),
        ["extent-not-logged"] = () => new OnLineage((store, _) => new Lineages.NotLogged(store)),
        ["rewritten-extent-cleared"] = () => new OnLineage((store, parts) => new Lineages.ClearsRewritten(store, parts)),
        ["widening-not-logged"] = () =>
            new OnLineage((store, _) => new Lineages.WideningNotLogged(store)) { FirstSeed = Profile.FirstWideSeed },
        ["write-not-journaled"] = () => OnJournal(parts => new Journals.NotAppended(parts)),
        ["journal-emptied"] = () => OnJournal(parts => new Journals.Emptied(parts)),
        ["missing-journal-trusted"] = () => OnJournal(parts => new Journals.MissingIsEmpty(parts)),
        ["cut-journal-trusted"] = () => OnJournal(parts => new Journals.CutIsEmpty(parts)),
        ["intent-not-sent"] = () => new OnLink((link, _) => new Journals.IntentNotSent(link)),
        ["settled-too-early"] = () => new OnLink((link, _) => new Journals.AlwaysSettled(link)),
        ["incomplete-journal-taken"] = () =>
            new OnLink((link, _) => new MisreadLineage(link, report => report with { Journal = report.Journal ?? [] })),
        ["weak-digests"] = () => new OnLink((link, parts) => new Comparisons.WeakDigests(link, parts)),
        ["equal-grains-not-flushed"] = () => new EqualNotFlushed { FirstSeed = Profile.FirstSingleLossSeed },
        ["doubtful-cache-compared"] = () => new Mutant { DropsCache = false },
        ["torn-map-trusted"] = () => new OnLineage((store, parts) => new Lineages.TornMapTrusted(store, parts)),
        ["lineage-term-unchecked"] = () => new OnLineage((store, _) => new Lineages.TermUnchecked(store)),
        ["unannounced-resync-forgotten"] = () => new OnLineage((store, _) => new Lineages.UnannouncedResyncNotStored(store)),
        ["announced-to-any-copy"] = () => new OnLink((link, _) => new AnnouncesToAnyCopy(link)),
        ["ended-map-trusted"] = () => new EndedMapTrusted { FirstSeed = Profile.FirstCopyChangeSeed },
        ["bit-cleared-early"] = () => new ClearsEarly(),
        ["generation-kept"] = () => new KeepsGeneration(),
        ["unknown-taken-for-known"] = () => new OnLink((link, parts) => new MisreadLineage(link, report =>
            parts.Machine.Lineage is { Record: var own } && !report.Record.Current.IsNone
                && LineageComparison.Compare(own, report.Record).Verdict == LineageVerdict.Unrelated
                ? report with
                {
                    Record = report.Record with
                    {
                        Current = own.Base.IsNone ? own.Current : own.Base,
                        History = [],
                        Base = default,
                        Target = default
                    }
                }
                : report)),
        ["peers-map-ignored"] = () => new OnLink((link, _) => new MisreadLineage(link, report => report with { Dirty = null })),
        ["sync-point-not-sent"] = () => new OnLink((link, _) => new NoSyncPoints(link)),
        ["peers-sync-point-ignored"] = () => new OnLink((link, parts) => new MisreadLineage(link, report => report with
        {
            Record = report.Record with { SyncPoint = Math.Max(report.Record.SyncPoint, parts.Machine.Lineage!.Record.PeerSyncPoint) },
        })),
        ["recent-extents-ignored"] = () => new OnLink((link, _) => new MisreadLineage(link, report => report with { RecentExtents = [] })),
        ["bound-peer-skipped"] = () =>
            new OnLink((link, parts) => new Moves.BoundPeerSkipped(link, parts)) { FirstSeed = Profile.FirstMoveSeed },
        ["swapped-early"] = () => new Moves.SwappedEarly { FirstSeed = Profile.FirstMoveSeed },
        ["detached-before-the-move"] = () => new Moves.DetachedFirst { FirstSeed = Profile.FirstMoveSeed },
        ["term-not-raised"] = () => PlanBug.InTakeover((former, next) => next with { Term = former.Term }),
        ["rollback-not-recorded"] = () => PlanBug.InTakeover((former, next) => next with { RollbackTerm = former.RollbackTerm }),
        ["former-primary-forgotten"] = () =>
            PlanBug.InTakeover((_, next) => next with { Secondary = "", SecondaryState = SecondaryState.None }),
        ["candidate-not-checked"] = () => PlanBug.Without(action => action is VolumeAction.CheckCandidate),
        ["promoted-before-the-record"] = PlanBug.PromotesFirst,
        ["operator-writes-in-sync"] = PlanBug.WritesInSync,
        ["primary-created-again"] = () =>
            PlanBug.InEach(action => action is VolumeAction.PreparePrimary prepare ? prepare with { MustExist = false } : action),
        ["stale-not-written"] = () => new OnUpdates((expected, next, ask) =>
            ask(next.SecondaryState == SecondaryState.Stale ? next with { SecondaryState = expected.SecondaryState } : next)),
        ["generation-reused"] = () => new ReusesGeneration(),
        ["rejoin-not-recorded"] = () => new RejoinNotRecorded(),
        ["peers-life-ignored"] = () => new OnLink((link, parts) => new MisreadLineage(link, report =>
            report with { Record = report.Record with { Life = parts.Machine.Lineage!.Record.PeerLife } })),
    };

    /// <summary>The control plane cannot tell a late disk from one that returns errors.</summary>
    private sealed class SlowDiskTakenForFailed : Mutant
    {
        public override ObservedAgent Change(ObservedAgent observed)
        {
            (_, _, _, NodeStatus? node, VolumeStatus? volume) = observed;
            node?.Pools[0].TimedOut = false;
            volume?.DiskHung = false;
            return observed;
        }
    }

    /// <summary>A restored record is not recognized by its older revision.</summary>
    private sealed class RevisionIgnored : Mutant
    {
        private long newest;

        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => Wrap(record);

        public override IVolumeRecordStore Wrap(IVolumeRecordStore record) =>
            new MisreadRecords(record, read => read with { Revision = newest = Math.Max(newest, read.Revision) });
    }

    /// <summary>The disk is promoted for a secondary VM that may still be loading a checkpoint.</summary>
    private sealed class FollowerNotAwaited : Mutant
    {
        public override void BeforeStop(Replica replica) => replica.Secondary?.Replica.Follower?.TakeOver();
    }

    /// <summary>The promotion for a secondary VM does not fence the former primary VM.</summary>
    private sealed class TokenNotRaised : Mutant
    {
        public override async Task AfterPromotionAsync(Task checks, AgentParts parts)
        {
            await checks;
            await (parts.Metadata?.UpdateAsync(known => known with { FollowerToken = 0 }) ?? Task.CompletedTask);
        }
    }

    /// <summary>A node may serve with any copy that it has.</summary>
    private sealed class ContentIgnored : Mutant
    {
        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) =>
            new MisreadRecords(record, read => read with { Content = "" });
    }

    /// <summary>The record keeps the generation from before a restart of the primary.</summary>
    private sealed class RejoinNotRecorded : Mutant
    {
        /// <summary>The first generation of a term follows a switchover or a resync, and not a rejoin.</summary>
        private long recordedTerm;

        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => new WrappedUpdates(record, (expected, next, ask) =>
        {
            bool isRejoin = next.Term == recordedTerm && expected.SecondaryState == SecondaryState.InSync;
            recordedTerm = next.Content != expected.Content ? next.Term : recordedTerm;
            return ask(isRejoin ? next with { Content = expected.Content } : next);
        });
    }

    /// <summary>A copy that missed a growth does not grow when it takes over.</summary>
    private sealed class SizeIgnored : Mutant
    {
        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) =>
            new MisreadRecords(record, read => read.Term > 1 ? read with { MinSizeBytes = 0 } : read);
    }

    /// <summary>A replica is deleted whatever the record says.</summary>
    private sealed class DeletedWithoutConsent : Mutant
    {
        public override object Change(object call) =>
            call is DeleteRequest delete ? new DeleteRequest(delete) { VolumeDeleted = true } : call;
    }

    /// <summary>A primary that serves alone never learns of a newer term.</summary>
    private sealed class RecordNotWatched : Mutant
    {
        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => new FirstRead(record);
    }

    /// <summary>A primary whose files are missing gets an empty disk.</summary>
    private sealed class EmptyReplicaAllowed : Mutant
    {
        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) =>
            new MisreadRecords(record, read => read with { Initialized = false });

        public override object Change(object call) =>
            call is PrepareRequest prepare ? new PrepareRequest(prepare) { Create = CreatePolicy.Unspecified } : call;
    }

    private sealed class SkipsFlush(Func<PrimaryReplica, bool> skips) : Mutant
    {
        public override IBlockDevice Wrap(IBlockDevice disk, Role role, AgentParts parts) =>
            new Devices.NoFlushWhile(disk, () => parts.Machine.Agent?.Volume.Primary is { } primary && skips(primary.Replica));
    }

    private sealed class OnDisk(Func<IBlockDevice, Role, IBlockDevice> plant) : Mutant
    {
        public override IBlockDevice Wrap(IBlockDevice disk, Role role, AgentParts parts) => plant(disk, role);
    }

    private sealed class OnUpdates(FaultyUpdate plant) : Mutant
    {
        public override IVolumeRecordStore WrapOfAgent(IVolumeRecordStore record) => new WrappedUpdates(record, plant);
    }

    private sealed class OnRecord(Func<VolumeRecord, VolumeRecord> plant) : Mutant
    {
        public override IVolumeRecordStore Wrap(IVolumeRecordStore record) => new WrappedRecords(record, plant);
    }

    private sealed class OnTarget(Func<ReplicationTarget, AgentParts, IBlockDevice> plant) : Mutant
    {
        public override IBlockDevice Wrap(ReplicationTarget target, AgentParts parts) => plant(target, parts);
    }

    private sealed class OnGuest(Func<IBlockDevice, AgentParts, IBlockDevice> plant) : Mutant
    {
        public override IBlockDevice WrapGuest(IBlockDevice replica, AgentParts parts) => plant(replica, parts);
    }

    private sealed class OnEpochs(Func<EpochOverlays, EpochOverlays> plant) : Mutant
    {
        public override IBufferStore Wrap(IBufferStore epochs, AgentParts parts) => new WrappedEpochs(epochs, plant);
    }

    private sealed class OnBuffersInPool : Mutant
    {
        private readonly Func<IBufferStore, WrappedEpochs> plant;

        public OnBuffersInPool(Func<IBufferStore, WrappedEpochs> plant) => (this.plant, FirstSeed) = (plant, Profile.FirstBufferLossSeed);

        public override IBufferStore Wrap(IBufferStore epochs, AgentParts parts) => plant(epochs);
    }

    private static OnLineage OnJournal(Func<AgentParts, IJournalStore> plant) =>
        new((store, parts) => new Journals.Replaced(store, plant(parts)));

    private sealed class OnLineage(Func<ILineageStore, AgentParts, ILineageStore> plant) : Mutant
    {
        public override ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => plant(lineage, parts);
    }

    /// <summary>With a journal, a resync rarely compares.</summary>
    private sealed class EqualNotFlushed : Mutant
    {
        public override ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => new Journals.Replaced(lineage, journal: null);

        public override IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => new Comparisons.EqualNotFlushed(link, parts);
    }

    private sealed class ClearsEarly : Mutant
    {
        private readonly Dictionary<string, ILineageStore> stores = new(StringComparer.Ordinal);

        public override ILineageStore Wrap(ILineageStore lineage, AgentParts parts) => stores[parts.Node] = lineage;

        public override IReplicationLink Wrap(IReplicationLink link, AgentParts parts) =>
            new Lineages.ClearsEarly(link, parts, () => stores.GetValueOrDefault(parts.Node));
    }

    /// <summary>Reuses the current generation instead of starting a new one.</summary>
    private sealed class KeepsGeneration : Mutant
    {
        public override GenerationId Draw(GenerationId drawn, AgentParts parts) =>
            parts.Machine.Lineage?.Record.Current is { IsNone: false } current ? current : drawn;
    }

    private sealed class ReusesGeneration : Mutant
    {
        public override GenerationId Draw(GenerationId drawn, AgentParts parts) =>
            parts.Machine.Lineage?.Record.History is [var former, ..] ? former : drawn;
    }

    private sealed class OnLink(Func<IReplicationLink, AgentParts, IReplicationLink> plant) : Mutant
    {
        public override IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => plant(link, parts);
    }
}
