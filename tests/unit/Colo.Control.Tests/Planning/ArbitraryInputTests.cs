using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>A record may be edited or restored, and a report may be false. A rule that such input breaks would stop a failover.</summary>
public sealed class ArbitraryInputTests
{
    private const int Rounds = 10_000;

    private static readonly string[] Names = ["node-a", "node-b", "node-c", "node-d"];

    private readonly Random random = new(1);

    [Fact]
    public void No_record_and_no_report_makes_the_planner_break_a_rule()
    {
        HashSet<string> planned = new(StringComparer.Ordinal);
        for (int round = 0; round < Rounds; round++)
        {
            VolumeInput input = Input();
            VolumePlan plan = VolumePlanner.Plan(input);

            Should.NotThrow(() => ActionRules.Check(input, plan), $"round {round}");
            planned.UnionWith(plan.Actions.Select(action => action.GetType().Name));
        }

        planned.ShouldBe(typeof(VolumeAction).GetNestedTypes().Where(type => !type.IsAbstract).Select(t => t.Name), ignoreOrder: true);
    }

    private VolumeInput Input()
    {
        VolumeRecord? record = Mostly<VolumeRecord?>(Record(), [null]);
        ReplicatedVolumeSpec spec = Given.Spec(Mostly(FailoverMode.Automatic, FailoverMode.Manual));
        spec = spec with
        {
            Replicas = Mostly(Any(2, 3), 1),
            Source = Mostly(spec.Source, new SourceSpec { Url = "http://images/disk" }),
            Failover = spec.Failover with { RecoveryPoint = Any(RecoveryPoint.LatestWrite, RecoveryPoint.LastCheckpoint) },
        };
        spec = Mostly(spec.Replicas == 3, false)
            ? spec with { Checkpoint = new(), Failover = spec.Failover with { RecoveryPoint = null } }
            : spec;
        ObservedReplica third = Any(Given.Empty("node-c"), Given.Third());
        ObservedReplica[] nodes = [Copy(Given.Primary()), Copy(Given.Secondary()), Copy(third), Copy(Given.Empty("node-d"))];
        return new(Given.Uid, spec, record, nodes, Intent())
        {
            Candidates = Mostly<NodeFacts[]?>([.. Names.Select(Facts)], [null]),
            Holders = Mostly(Names[..2], [], Names),
            NewestRecord = Mostly(record, null, Record()),
            IsRecordConfirmed = Any(true, false),
            TrustedNodes = Mostly(false, true) ? [Any(Names)] : [],
            Fronts = [.. Names.Select(Front)],
            Pods = Names.ToDictionary(node => node, _ => Mostly(PodCheck.Found, new(false), new(false) { IsAbandoned = true })),
            FailedAttempts = Names.Where(_ => Mostly(false, true)).ToDictionary(node => node, _ => Time()),
            Group = Mostly(null, new DiskGroup("vm", [new("NAME", spec), new("other", spec, "node-a", Any(Names[1..]))], Any(Names))),
            Stalls = new(Time(), Time(), Time()) { PrimaryUnreachable = Time() },
            RevertAwaits = Mostly<string?>(null, "another disk"),
        };
    }

    private VolumeRecord Record()
    {
        (string primary, string secondary) = Mostly(("node-a", "node-b"), ("node-b", "node-a"), ("node-a", ""), ("node-c", "node-b"));
        SecondaryState state = Mostly(SecondaryState.InSync, SecondaryState.Stale, SecondaryState.Syncing, SecondaryState.None);
        state = secondary.Length == 0 ? SecondaryState.None : state;
        VolumeRecord record = new(Given.Uid, Mostly(7, 1, 6, 8), primary, secondary, state, Mostly(20, 9, 21))
        {
            RecordId = Mostly("id", "", "other"),
            Initialized = Mostly(true, false),
            Content = Mostly("", "g1"),
            MinSizeBytes = Mostly(0, 1L << 30, 2L << 30),
            RollbackTerm = Mostly(0, 7, 99),
            Consumers = Mostly(false, true) ? [new(Any(Names), Any(5, 21, 99), Any(ConsumerAccess.Exclusive, ConsumerAccess.Shared))] : [],
            Fill = Mostly(null, Fill(), Fill()),
        };
        IEnumerable<SecondaryCopy> others = Names[2..].Where(node => secondary.Length > 0 && node != primary).Take(Any(0, 0, 1, 1, 2))
            .Select(node => new SecondaryCopy(node, Any(SecondaryState.InSync, SecondaryState.Stale, SecondaryState.Syncing)));
        record = record with { OtherSecondaries = [.. others] };
        return record with { NextSecondary = Mostly("", [primary, .. record.Secondaries.Select(copy => copy.Node)]) };
    }

    private VolumeFill Fill() =>
        Any(new VolumeFill(), VolumeFill.Reverting(SnapshotIdentity.IdOf(1), Any(-1, 0, 1, 2)), new() { Round = 1 }) with
        {
            State = Any(Enum.GetValues<FillState>()),
        };

    private ObservedReplica Copy(ObservedReplica usual) => Mostly(false, true) ? Given.Silent(usual.Node, Any(1, 60, 6000)) : usual with
    {
        Role = Mostly(usual.Role, Role.Primary, Role.Secondary),
        State = Mostly(usual.State, Enum.GetValues<ReplicaState>()),
        Term = Mostly(usual.Term, 1, 6, 7, 8),
        RecordId = Mostly("id", "", "other"),
        RecordRevision = Mostly(9, 20, 30),
        RecordedSecondary = Mostly<SecondaryState?>(null, SecondaryState.InSync, SecondaryState.Stale),
        Connected = Mostly(usual.Connected, !usual.Connected),
        PeerNode = Mostly(null, Names),
        Suspended = Mostly(false, true),
        MayMissWrites = Mostly(false, true),
        CannotRepair = Mostly(false, true),
        DefersStale = Mostly(false, true),
        HoldsOlder = Mostly(false, true),
        HoldsCheckpoint = Mostly(true, false),
        HasSnapshots = Mostly(false, true),
        Content = Mostly("", "g1", "g2"),
        FormerContents = Mostly(false, true) ? ["g1"] : [],
        Fill = Mostly(FillState.Unspecified, FillState.Pending, FillState.Complete),
        Revert = Mostly(null, VolumeFill.Reverting(SnapshotIdentity.IdOf(1), Any(1, 2))),
        Peers = [.. Names[1..].Take(Any(0, 1, 2, 2, 3)).Select(Peer)],
        IsAgentOutdated = Mostly(false, Any(true, false)),
        UnreachableFor = Time(),
        ReplicationAddress = Mostly("", "here", "there"),
        SizeBytes = Mostly(1L << 30, 0, 1L << 29, 2L << 30),
        MaxSizeBytes = Mostly<long?>(4L << 30, null, 1L << 29),
        VerifyBytesPerSecond = 0,
        PoolFailingFor = Mostly<TimeSpan?>(null, Time()),
        MissingFor = Time(),
    };

    private PeerReport Peer(string node) => new()
    {
        Node = Mostly(node, Names),
        Connected = Mostly(true, false),
        Complete = Mostly(true, false),
        Rejected = Mostly(false, true),
    };

    private VolumeIntent Intent() => Mostly(VolumeIntent.None, Any<VolumeIntent>(
        new() { SwitchOverTo = Any(Names) },
        new() { Resync = Any(Names) },
        new() { Verify = "mine", Checkpoint = true },
        new() { Delete = true },
        new() { Failover = new(Mostly(7, 6), Any<RecoveryPoint?>(null, RecoveryPoint.LatestWrite, RecoveryPoint.LastCheckpoint)) },
        new() { Failover = new(Mostly(7, 6), Mostly<RecoveryPoint?>(null, RecoveryPoint.LastCheckpoint), Given.Uid, true) }));

    private NodeFacts Facts(string node) =>
        PlacementTests.Node(node) with { Excluded = Mostly(false, true), Schedulable = Mostly(true, false) };

    private ObservedFront Front(string node) =>
        new(node, Time(), Mostly<ConsumerAccess?>(null, ConsumerAccess.Exclusive, ConsumerAccess.Shared), Any(0, 5, 21));

    private TimeSpan Time() => TimeSpan.FromSeconds(Mostly(0, 60, 6000));

    private T Mostly<T>(T usual, params T[] others) => random.Next(6) > 0 ? usual : Any(others);

    private T Any<T>(params T[] values) => values[random.Next(values.Length)];
}
