using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>A copy has writes that the record's nodes lack, or the record does not describe the copies correctly.</summary>
public sealed class OtherBranchTests
{
    private static readonly VolumeIntent Force =
        VolumeIntent.None with { Failover = new FailoverRequest(7, null, Given.Uid, AcceptDataLoss: true) };

    /// <summary>The degraded primary is dead, and its pool is on node-c now.</summary>
    private static VolumeInput MovedPool => new(
        Given.Uid,
        Given.Spec(),
        Given.Record(SecondaryState.Stale),
        [
            Given.Silent("node-a", 60),
            Given.Secondary() with { Connected = false, Content = "old" },
            Given.Primary(stage: ReplicaState.Fenced) with { Node = "node-c", Content = "new", FormerContents = ["old"] },
        ],
        VolumeIntent.None)
    {
        Holders = ["node-a", "node-b"],
    };

    [Fact]
    public void The_status_names_a_newer_copy_on_a_node_with_another_name() =>
        VolumePlanner.Plan(MovedPool).Message.ShouldContain($"{ReportTrust.Annotation}=node-c@");

    [Fact]
    public void A_forced_failover_is_refused_until_the_user_has_decided_about_that_copy() =>
        VolumePlanner.Plan(MovedPool with { Intent = Force }).Failover!.Verdict.ShouldBe(FailoverVerdict.Refused);

    [Theory]
    [InlineData("node-b")]
    [InlineData("node-c")]
    public void A_forced_failover_promotes_the_node_that_the_user_trusts(string node) =>
        VolumePlanner.Plan(MovedPool with { Intent = Force, TrustedNodes = [node] }).Failover!.Successor!.Node.ShouldBe(node);

    [Fact]
    public void A_forced_failover_promotes_the_trusted_node_even_if_the_copies_have_diverged()
    {
        ObservedReplica diverged = MovedPool.Nodes[1] with { Content = "other", FormerContents = ["old"] };
        VolumeInput input = MovedPool with { Nodes = [MovedPool.Nodes[0], diverged, MovedPool.Nodes[2]], TrustedNodes = ["node-c"] };

        VolumePlanner.Plan(input with { Intent = Force }).Failover!.Successor!.Node.ShouldBe("node-c");
    }

    [Theory]
    [InlineData("old", false)]
    [InlineData("other", true)]
    public void A_secondary_that_was_a_primary_of_this_term_is_kept_for_good_if_it_has_writes_of_its_own(string content, bool isKept)
    {
        VolumePlan plan = Given.Plan(
            Given.Record(SecondaryState.Syncing),
            Given.Primary(stage: ReplicaState.Degraded) with { Connected = false, Content = "new", FormerContents = ["old"] },
            Given.Primary(stage: ReplicaState.Fenced) with { Node = "node-b", Content = content });

        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.DeleteReplica>().MayHaveOwnWrites.ShouldBe(isKept);
    }

    [Fact]
    public void The_status_names_a_faulted_copy_of_a_primary_on_a_node_with_another_name()
    {
        ObservedReplica copied = Given.Primary(stage: ReplicaState.Faulted) with { Node = "node-c", Error = "use accept-disk" };

        VolumePlanner.Plan(MovedPool with { Nodes = [.. MovedPool.Nodes.Take(2), copied] }).Message.ShouldContain("use accept-disk");
    }

    [Fact]
    public void A_trusted_copy_with_writes_of_its_own_is_set_aside_before_its_node_gets_the_secondary()
    {
        ObservedReplica primary = Given.Primary(stage: ReplicaState.Degraded) with { Content = "other" };
        VolumeInput input = MovedPool with { Nodes = [primary, MovedPool.Nodes[2]], TrustedNodes = ["node-c"] };

        Replacement.Step(input, input.Record!, primary, "node-c", "").ShouldBeOfType<VolumeAction.DeleteReplica>()
            .MayHaveOwnWrites.ShouldBeTrue();
    }

    [Fact]
    public void An_older_copy_does_not_serve_if_the_disks_were_swapped()
    {
        VolumePlan plan = Given.Plan(
            Given.Record(SecondaryState.Stale),
            Given.Primary(term: 6, ReplicaState.Fenced) with { Connected = false, Content = "old" },
            Given.Primary(term: 7, ReplicaState.Fenced) with { Node = "node-b", Content = "new", FormerContents = ["old"] });

        (plan.State, plan.Actions.Count).ShouldBe((VolumeState.PrimaryLost, 0));
    }

    [Fact]
    public void A_primary_is_detached_if_a_clone_has_taken_the_name_of_its_secondary()
    {
        VolumePlan plan = Given.Plan(
            Given.Record(),
            ServingPrimary with { ReplicationAddress = "10.0.0.2:9541" },
            Given.Secondary() with { Connected = false, ReplicationAddress = "10.0.0.3:9541" });

        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.DetachSecondary>();
    }

    [Fact]
    public void A_forced_failover_is_refused_while_the_primary_is_back_and_resyncs_that_copy()
    {
        ObservedReplica resyncing = Given.Secondary(stage: ReplicaState.Syncing) with { HoldsOlder = true, Content = "old" };

        Given.Plan(Given.Record(SecondaryState.Syncing), Given.Primary(stage: ReplicaState.Syncing), resyncing, intent: Force)
            .Failover!.Verdict.ShouldBe(FailoverVerdict.Refused);
    }

    [Fact]
    public void A_forced_failover_undoes_a_resync_that_a_restored_record_does_not_know()
    {
        ObservedReplica resyncing = Given.Secondary(stage: ReplicaState.Syncing) with { HoldsOlder = true, Content = "old" };

        VolumePlan plan = Given.Plan(Given.Record(), Given.Silent("node-a", 60), resyncing, intent: Force);

        plan.Actions.OfType<VolumeAction.Promote>().ShouldHaveSingleItem().RecoveryPoint.ShouldBe(RecoveryPoint.LastCheckpoint);
    }

    [Fact]
    public void A_record_that_is_rebuilt_from_a_healthy_pair_names_its_content()
    {
        VolumePlan plan = Given.Plan(null, ServingPrimary, Given.Secondary());

        plan.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.CreateRecord>().Record.Content.ShouldBe("new");
    }

    [Fact]
    public void A_rebuild_waits_for_a_primary_that_is_still_opening() =>
        Given.Plan(null, Given.Primary(stage: ReplicaState.Faulted) with { IsOpening = true }, Given.Secondary()).Actions.ShouldBeEmpty();

    [Fact]
    public void A_deletion_waits_for_a_pod_whose_grant_was_lost_with_the_record()
    {
        VolumeInput input = Given.Input(null, ServingPrimary, Given.Secondary(), intent: VolumeIntent.None with { Delete = true }) with
        {
            Fronts = [new("node-c", TimeSpan.Zero, ConsumerAccess.Exclusive, 5)],
        };

        VolumePlanner.Plan(input).State.ShouldBe(VolumeState.RecordLost);
    }

    private static ObservedReplica ServingPrimary =>
        Given.Primary() with { PeerNode = "node-b", RecordedSecondary = SecondaryState.InSync, Content = "new" };
}
