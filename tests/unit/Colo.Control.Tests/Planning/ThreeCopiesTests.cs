using Colo.Contracts;
using static Colo.Contracts.SecondaryState;

namespace Colo.Control.Tests.Planning;

public sealed partial class ThreeCopiesTests
{
    private static readonly ReplicatedVolumeSpec Spec = Given.Spec() with { Replicas = 3, Checkpoint = new() };
    private static readonly ObservedReplica A = Given.PrimaryOf("node-b", "node-c"), B = Given.Secondary(), C = Given.Third();
    private static readonly ObservedReplica AWithB = Given.PrimaryOf("node-b");
    private static readonly VolumeRecord Full = Record(InSync, InSync);

    [Fact]
    public void Three_copies_in_sync_need_nothing()
    {
        VolumeInput input = Input(Full, A, B, C);

        Plan(input).Actions.ShouldBeEmpty();
        ReplicatedVolumeStatus status = StatusOf(input);
        (status.CopiesInSync, status.Replicas.Count(replica => replica.InSync), status.HasWantedCopies()).ShouldBe((3, 3, true));
    }

    [Fact]
    public void Three_copies_are_refused_with_checkpoints() =>
        SpecValidation.OfNew(Given.Spec() with { Replicas = 3 }).ShouldNotBeNull()
            .ShouldContain("spec.replicas must be 2 with checkpoints");

    [Fact]
    public void An_outdated_agent_keeps_the_settings_of_two_copies()
    {
        ObservedReplica primary = AWithB with { SettingsHash = ReplicaSettings.Of(Spec with { Replicas = 2 }).Hash };
        VolumeInput input = Input(Given.Record(), primary, B) with { Candidates = [Node("node-a"), Node("node-b")] };

        Plan(input).Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ApplySettings>();
        Plan(input with { Nodes = [primary with { IsAgentOutdated = true }, B] }).Actions.ShouldBeEmpty();
    }

    [Fact]
    public void The_third_copy_is_placed_in_a_third_zone()
    {
        VolumeInput input = Input(Given.Record(), AWithB, B) with
        {
            Candidates =
                [InZone("node-a", "1"), InZone("node-b", "2"), InZone("node-c", "2"), InZone("node-d", "3") with { Primaries = 9 }],
        };

        Plan(input).NewCopies.ShouldBe(["node-d"]);
        Written(input).ShouldBe(Given.Record().WithAdded("node-d"));
    }

    [Fact]
    public void The_disks_of_a_VM_put_their_third_copies_on_one_node()
    {
        GroupDisk other = new("other", Spec, "node-a", "node-b") { OtherSecondaries = ["node-d"], IsInSync = true };
        VolumeInput input = Input(Given.Record(), AWithB, B) with { Group = new("vm", [new("NAME", Spec), other]) };

        Plan(input with { Candidates = [.. input.Candidates!.Select(n => n with { Primaries = n.Name == "node-d" ? 9 : 0 })] })
            .NewCopies.ShouldBe(["node-d"]);
    }

    [Fact]
    public void Without_a_third_node_the_volume_is_protected_by_two_copies()
    {
        VolumeInput input = Input(Given.Record(), AWithB, B) with
        {
            Candidates = [Node("node-a"), Node("node-b"), Node("node-c") with { Schedulable = false }],
        };

        (Plan(input).Phase, Plan(input).Actions.Count).ShouldBe((VolumePhase.Protected, 0));
        ShouldLack(input, ConditionReason.NoPlacement, "node-c: cordoned");
    }

    [Theory]
    [InlineData(true)]
    [InlineData(false)]
    public void An_outdated_agent_keeps_the_volume_at_two_copies(bool isPrimary)
    {
        VolumeInput input = Input(Given.Record(), AWithB with { IsAgentOutdated = isPrimary }, B with { IsAgentOutdated = !isPrimary });

        Plan(input).Actions.ShouldBeEmpty();
        ShouldLack(input, ConditionReason.AgentOutdated, isPrimary ? "agent on node-a" : "agent on node-b");
    }

    [Fact]
    public void The_third_copy_is_attached_only_when_the_second_is_in_sync()
    {
        Plan(Input(Record(Syncing, Stale), AWithB with { State = ReplicaState.Syncing }, B, C)).Actions.ShouldBeEmpty();

        VolumeInput input = Input(Record(InSync, Stale), AWithB, B, Given.Third(term: 6));
        Plan(input).Actions.ShouldBe(Join("node-c"));
        ShouldLack(input, ConditionReason.Syncing, "node-c");
    }

    [Fact]
    public void A_third_copy_that_keeps_failing_does_not_hold_up_new_settings() =>
        Plan(Input(Record(InSync, Stale), AWithB with { SettingsHash = "old" }, B, C)).Actions[0]
            .ShouldBeOfType<VolumeAction.ApplySettings>();

    [Fact]
    public void The_third_copy_gets_new_settings() => Plan(Input(Full, A, B, C with { SettingsHash = "old" })).Actions
        .ShouldBe([new VolumeAction.PrepareSecondary("node-c", 7, "node-a", MustExist: true)]);

    [Fact]
    public void An_absent_third_copy_is_replaced_only_after_its_time()
    {
        VolumeInput input = Input(Record(InSync, Stale), AWithB, B, Given.Silent("node-c", 60));
        (Plan(input).Phase, Plan(input).Actions.Count).ShouldBe((VolumePhase.Protected, 0));
        ShouldLack(input, ConditionReason.CopyUnavailable, "node-c has not answered");

        Written(input with { Nodes = [AWithB, B, new("node-c", Spec.Failover.ReplaceAfter)] }).ShouldBe(Given.Record().WithAdded("node-d"));
    }

    [Theory]
    [InlineData("node-b")]
    [InlineData("node-c")]
    public void Only_the_copy_whose_pool_fails_is_detached(string node) =>
        Plan(Input(Full, [.. new[] { A, B, C }.Select(c => c.Node == node ? c with { PoolFailingFor = Given.Heartbeat } : c)])).Actions
            .ShouldBe([new VolumeAction.DetachSecondary("node-a", 7, node)]);

    [Fact]
    public void A_requested_resync_of_one_secondary_keeps_the_volume_protected()
    {
        VolumePlan detach = Plan(Input(Full, A, B, C) with { Intent = new() { Resync = "node-b" } });
        VolumePlan fill = Plan(Input(Record(Stale, InSync), Given.PrimaryOf("node-c"), B, C) with { Intent = new() { Resync = "node-b" } });

        detach.Actions.ShouldBe([new VolumeAction.DetachSecondary("node-a", 7, "node-b")]);
        fill.Actions[^1].ShouldBe(new VolumeAction.AttachSecondary("node-a", 7, "node-b", IsFull: true));
        (detach.Phase, fill.Phase).ShouldBe((VolumePhase.Protected, VolumePhase.Protected));
    }

    [Fact]
    public void A_disk_grows_only_if_the_third_pool_has_room()
    {
        ObservedReplica Sized(ObservedReplica copy, int room) => copy with { SizeBytes = 1L << 30, MaxSizeBytes = (long)room << 30 };
        VolumeInput input = Input(Full, Sized(A, 4), Sized(B, 4), Sized(C, 1)) with { Spec = Spec with { Size = new(2L << 30) } };

        Plan(input).Unapplied.ShouldNotBeNull().Message.ShouldContain("the pool on node-c");
    }

    [Fact]
    public void A_revert_begins_only_when_each_copy_in_sync_has_stored_its_round()
    {
        VolumeFill round = VolumeFill.Reverting(SnapshotIdentity.IdOf(1), 1);

        Plan(Input(Full with { Fill = round }, A with { Revert = round }, B with { Revert = round }, C)).Actions
            .ShouldBe([new VolumeAction.PrepareSecondary("node-c", 7, "node-a", MustExist: true)]);
    }

    [Fact]
    public void A_copy_of_three_moves_by_way_of_a_fourth()
    {
        NodeFacts[] nodes = [Node("node-a"), Node("node-b") with { Excluded = true }, Node("node-c"), Node("node-d")];
        VolumeRecord moving = Written(Input(Full, A, B, C) with { Candidates = nodes }).ShouldNotBeNull();
        moving.ShouldBe(Full.WithAdded("node-d") with { NextSecondary = "node-d" });

        VolumeInput copied = Input(
            moving.WithState("node-d", InSync), Given.PrimaryOf("node-b", "node-c", "node-d"), B, C, C with { Node = "node-d" });
        VolumeRecord moved = Written(copied with { Candidates = nodes }).ShouldNotBeNull();
        moved.Candidates.ShouldBe(["node-c", "node-d"]);
        moved.NextSecondary.ShouldBeEmpty();
    }

    [Theory]
    [InlineData(2)]
    [InlineData(1)]
    public void The_worst_copy_is_removed_first(int replicas) =>
        Written(Input(Record(Stale, InSync), Given.PrimaryOf("node-c"), B, C) with { Spec = Spec with { Replicas = replicas } })
            .ShouldBe(Given.Record() with { Secondary = "node-c" });

    [Theory]
    [InlineData(true, true)]
    [InlineData(true, false)]
    [InlineData(false, true)]
    [InlineData(false, false)]
    public void A_rebuilt_record_keeps_only_the_candidates_of_a_waiting_primary(bool isRecordKnown, bool keepsBoth)
    {
        ObservedReplica waiting = A with
        {
            Connected = false,
            Suspended = true,
            AwaitsSecondary = true,
            Peers = [new() { Node = "node-b", Candidate = true }, new() { Node = "node-c", Candidate = keepsBoth }],
        };
        VolumeRecord? known = isRecordKnown ? Full with { RecordId = "id" } : null;

        VolumeRecord? rebuilt = Written(Input(null, waiting, B, C) with { NewestRecord = known, Holders = ["node-a", "node-b", "node-c"] });

        rebuilt.ShouldNotBeNull().Candidates.ShouldBe(keepsBoth ? ["node-b", "node-c"] : ["node-b"]);
    }

    [Fact]
    public void The_copy_of_a_guest_is_not_removed_and_neither_is_the_last_one_in_sync()
    {
        ObservedReplica used = C with { SinceGuest = TimeSpan.Zero };
        ReplicatedVolumeSpec two = Spec with { Replicas = 2 };

        Written(Input(Full, A, B, used) with { Spec = two }).ShouldNotBeNull().Candidates.ShouldBe(["node-c"]);
        Written(Input(Record(InSync, Stale), AWithB, B, used) with { Spec = two }).ShouldBeNull();
    }

    [Theory]
    [InlineData(3, 1, 1, 1)]
    [InlineData(9, 1, 1, 1)]
    [InlineData(2, 2, 2, 2)]
    public void The_capacity_counts_three_copies_in_different_domains(int a, int b, int c, int expected)
    {
        NodeFacts Sized(string name, int gibibytes) =>
            Node(name) with { Pools = new Dictionary<string, PoolFacts> { ["default"] = new((long)gibibytes << 30) } };

        Placement.Capacity(Spec, [Sized("a", a), Sized("b", b), Sized("c", c)]).ShouldBe(new((long)expected << 30, (long)expected << 30));
    }

    private static void ShouldLack(VolumeInput input, string reason, string cause)
    {
        VolumeCondition condition = StatusOf(input).Conditions.Single(c => c.Type == ConditionType.FullyReplicated);
        (condition.Status, condition.Reason).ShouldBe(("False", reason));
        condition.Message.ShouldContain(cause);
    }

    private static ReplicatedVolumeStatus StatusOf(VolumeInput input) => VolumeStatusBuilder.Build(
        Plan(input), input, new(input.Record, null, input.Nodes, new Dictionary<string, ObservedAgent>()), guestSocket: null);

    private static VolumeAction[] Join(string node) =>
    [
        new VolumeAction.PrepareSecondary(node, 7, "node-a"), new VolumeAction.StartSecondary(node, 7),
        new VolumeAction.AttachSecondary("node-a", 7, node),
    ];

    private static NodeFacts Node(string name) => PlacementTests.Node(name);

    private static NodeFacts InZone(string name, string zone) =>
        Node(name) with { Labels = new Dictionary<string, string> { [Placement.ZoneLabel] = zone } };

    private static VolumeRecord Record(SecondaryState b, SecondaryState c) =>
        Given.Record().WithSecondaries([new("node-b", b), new("node-c", c)]);

    private static VolumeRecord? Written(VolumeInput input) => Plan(input).Actions
        .Select(action => (action as VolumeAction.ReplaceRecord)?.Next ?? (action as VolumeAction.CreateRecord)?.Record)
        .SingleOrDefault(record => record is not null);

    private static VolumePlan Plan(VolumeInput input) => Given.CheckedPlan(input);

    private static VolumeInput Input(VolumeRecord? record, params ObservedReplica[] views) =>
        new(Given.Uid, Spec, record, views, VolumeIntent.None) { Candidates = [.. "abcd".Select(letter => Node($"node-{letter}"))] };
}
