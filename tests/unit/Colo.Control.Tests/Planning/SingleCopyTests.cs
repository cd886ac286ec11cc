using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class SingleCopyTests
{
    private static readonly NodeFacts A = PlacementTests.Node("node-a");
    private static readonly NodeFacts B = PlacementTests.Node("node-b");
    private static readonly ReplicatedVolumeSpec Spec = new() { Size = ByteQuantity.FromGibibytes(1), Replicas = 1 };
    private static readonly ObservedReplica Detached = Given.Primary(stage: ReplicaState.Degraded) with { Connected = false };
    private static readonly ObservedReplica Former = Given.Secondary() with { Connected = false };
    private static readonly VolumeInput Pair =
        Given.Input(Given.Record(), Given.Primary(), Given.Secondary(), Spec) with { Candidates = [A, B] };
    private static readonly VolumeInput Alone =
        Pair with { Record = Given.Record(SecondaryState.None) with { Secondary = "" }, Nodes = [Detached] };
    private static readonly VolumeInput UsedOnB = Alone with
    {
        Record = Alone.Record! with
        {
            Revision = 5,
            RecordId = "id",
            Initialized = true,
            Consumers = [new("node-b", 5, ConsumerAccess.Exclusive)],
        },
        Fronts = [new("node-b", TimeSpan.Zero, ConsumerAccess.Exclusive, 5)],
        Stalls = new() { ConsumerWithoutCopy = FollowConsumer.Delay },
    };

    [Fact]
    public void One_node_is_enough_only_for_one_copy()
    {
        VolumeInput fresh = Alone with { Record = null, Nodes = [], Candidates = [A] };

        VolumePlanner.Plan(fresh).NewCopies.ShouldBe(["node-a"]);
        VolumePlanner.Plan(fresh with { Spec = Spec with { Replicas = 2 } }).Message.ShouldContain("set spec.replicas to 1");
    }

    [Fact]
    public void A_single_copy_is_ready_and_neither_protected_nor_degraded()
    {
        VolumePlan plan = VolumePlanner.Plan(Alone);

        plan.Actions.ShouldBeEmpty();
        VolumeConditions.Of(plan, Alone).Where(c => c.Status == "True").Select(c => c.Type)
            .ShouldBe(["Ready", "FullyReplicated", "SpecApplied"]);
    }

    [Fact]
    public void A_secondary_is_detached_then_removed_from_the_record_then_deleted()
    {
        Step<VolumeAction.DetachSecondary>(Pair);
        Step<VolumeAction.DetachSecondary>(Pair with { Nodes = [Detached, Former] });
        Step<VolumeAction.ReplaceRecord>(Pair with { Record = Given.Record(SecondaryState.Stale), Nodes = [Detached, Former] })
            .Next.Secondary.ShouldBeEmpty();
        Step<VolumeAction.DeleteReplica>(Alone with { Nodes = [Detached, Former] }).Node.ShouldBe("node-b");
    }

    [Fact]
    public void The_second_copy_stays_while_the_primary_a_guest_or_a_VM_needs_it()
    {
        VolumeInput[] inputs =
        [
            Pair with { Nodes = [Given.Primary() with { RecoversWrites = true }, Given.Secondary()] },
            Pair with { Nodes = [Given.Primary(), Given.Secondary() with { SinceGuest = TimeSpan.Zero }] },
            Pair with
            {
                Nodes = [Given.Primary() with { Suspended = true }, Given.Secondary()],
                Candidates = [A, B with { Excluded = true }, PlacementTests.Node("node-c")],
            },
            Pair with { Vm = "db" },
            Alone with { Nodes = [Given.Silent("node-a", 60), Former] },
            Alone with { Nodes = [Detached with { PoolFailingFor = TimeSpan.FromSeconds(1) }, Former] },
        ];

        inputs.ShouldAllBe(input => VolumePlanner.Plan(input).Actions.Count == 0);
    }

    [Fact]
    public void A_cordon_moves_the_copy_if_another_node_fits()
    {
        NodeFacts cordoned = A with { Schedulable = false };

        Step<VolumeAction.ReplaceRecord>(Alone with { Candidates = [cordoned, B] }).Next.Secondary.ShouldBe("node-b");
        VolumePlanner.Plan(Pair with { Candidates = [cordoned, B] }).State.ShouldBe(VolumeState.SwitchingOver);
        VolumePlanner.Plan(Alone with { Candidates = [cordoned] }).Unapplied!.Message.ShouldContain("there is no other node");
    }

    [Fact]
    public void The_copy_follows_its_pod_and_a_new_leader_continues_that_move()
    {
        VolumeRecord begun = Step<VolumeAction.ReplaceRecord>(UsedOnB).Next;
        VolumeInput copied = Pair with { Record = begun with { SecondaryState = SecondaryState.InSync }, Fronts = UsedOnB.Fronts };

        begun.Secondary.ShouldBe("node-b");
        VolumePlanner.Plan(copied).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(copied with { Stalls = new() { ConsumerOnSecondary = FollowConsumer.Delay } }).FollowsConsumer.ShouldBeTrue();
    }

    [Fact]
    public void The_copy_follows_neither_a_new_pod_nor_to_an_unfit_node_nor_against_the_user()
    {
        VolumeInput[] inputs =
        [
            UsedOnB with { Stalls = new() { ConsumerWithoutCopy = TimeSpan.Zero } },
            UsedOnB with { Candidates = [A, B with { Schedulable = false }] },
            UsedOnB with { Candidates = [A, B with { IsAvoided = true }] },
            UsedOnB with { Intent = new() { SwitchOverTo = "node-a" } },
            UsedOnB with { PrimaryChosenAtRevision = 5 },
        ];

        inputs.Select(VolumePlanner.Plan).ShouldAllBe(plan => plan.Actions.Count == 0 && plan.Unapplied == null);
    }

    [Theory]
    [InlineData("node-a", "app", false)]
    [InlineData("node-b", "app", true)]
    [InlineData("node-a", ProvisionedVolume.Label, true)]
    public void Only_the_copy_of_a_provisioned_volume_follows_its_pod_away_from_the_specs_node(string node, string label, bool follows)
    {
        VolumeInput input = UsedOnB with
        {
            Metadata = new() { Name = "v", Labels = new Dictionary<string, string>(StringComparer.Ordinal) { [label] = "csi.colo.dev" } },
            Spec = Spec with { Placement = Spec.Placement with { PrimaryNode = node } },
            PrimaryNodeBefore = node,
        };

        VolumePlanner.Plan(input).Actions.OfType<VolumeAction.ReplaceRecord>().Any().ShouldBe(follows);
    }

    [Fact]
    public void A_requested_move_outlasts_its_request_until_another_names_the_primary()
    {
        VolumeInput moving = Pair with { TargetPrimaryBefore = "node-b" };

        VolumePlanner.Plan(moving).State.ShouldBe(VolumeState.SwitchingOver);
        Step<VolumeAction.DetachSecondary>(moving with { Intent = new() { SwitchOverTo = "node-a" } });
    }

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public void A_request_to_stay_is_refused_while_the_node_is_cordoned(bool isCordoned)
    {
        VolumeInput input =
            Alone with { Intent = new() { SwitchOverTo = "node-a" }, Candidates = [A with { Schedulable = !isCordoned }, B] };

        SingleCopyRequests.Evaluate("v", VolumePlanner.Plan(input), input).ShouldHaveSingleItem().Done.ShouldBe(!isCordoned);
    }

    [Fact]
    public void A_change_to_one_copy_cancels_a_move_of_the_secondary()
    {
        VolumeInput moving = Pair with
        {
            Record = Given.Record() with { NextSecondary = "node-c" },
            Nodes = [.. Pair.Nodes, Given.Empty("node-c")],
            Candidates = [A, B with { Excluded = true }, PlacementTests.Node("node-c")],
        };

        Step<VolumeAction.ReplaceRecord>(moving).Next.ShouldBe(Given.Record());
    }

    [Fact]
    public void One_copy_cannot_hold_a_checkpoint()
    {
        SpecValidation.OfNew(Spec with { Mode = VolumeMode.Colo })!.ShouldContain("spec.replicas must be 2");
        VolumePlanner.Plan(Pair with { Spec = Given.Spec() with { Replicas = 1 } }).State.ShouldBe(VolumeState.SpecInvalid);
    }

    [Fact]
    public void No_record_is_rebuilt_from_a_primary_without_a_term() =>
        VolumePlanner.Plan(Alone with { Record = null, Nodes = [Detached with { Term = 0 }] }).Actions.ShouldBeEmpty();

    [Fact]
    public void The_primary_learns_that_it_has_one_copy_before_it_verifies() =>
        VolumePlanner.Plan(Alone with
        {
            Intent = new() { Verify = "mine" },
            Nodes = [Detached with { SettingsHash = "of two copies", VerifyBytesPerSecond = 0 }],
        }).Actions.Select(action => action.GetType()).ShouldBe([typeof(VolumeAction.ApplySettings), typeof(VolumeAction.Verify)]);

    private static T Step<T>(VolumeInput input) => VolumePlanner.Plan(input).Actions.ShouldHaveSingleItem().ShouldBeOfType<T>();
}
