using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class ReportTrustTests
{
    private static readonly VolumeRecord InSync = Given.Record() with { RecordId = "r1", Revision = 10, Initialized = true };
    private static readonly VolumeRecord Stale = InSync with { SecondaryState = SecondaryState.Stale };
    private static readonly ObservedReplica Dead = Given.Silent("node-a", 60);
    private static readonly VolumeIntent Forced = new() { Failover = new FailoverRequest(7, null, Given.Uid, AcceptDataLoss: true) };

    [Fact]
    public void A_node_outside_the_record_becomes_primary_only_if_the_user_names_it()
    {
        VolumeInput input = Input(InSync, Dead, Given.Secondary(), Claim("node-x"));

        VolumePlanner.Plan(input).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(input).Message.ShouldContain("kubectl annotate --overwrite rvol -n default NAME colo.dev/trust=node-x@10");
        VolumePlanner.Plan(input with { Intent = Forced }).Actions.ShouldBeEmpty();
        Written(input with { TrustedNodes = ["node-x"] }).Primary.ShouldBe("node-x");
        Written(input with { TrustedNodes = ["node-b"], Intent = Forced }).Primary.ShouldBe("node-b");
    }

    [Fact]
    public void Two_agents_cannot_bring_a_node_into_the_record()
    {
        VolumePlanner.Plan(Input(InSync, Given.Primary(), Given.Secondary() with { RecordRevision = 50 }, Claim("node-x")))
            .Actions.ShouldBeEmpty();

        ObservedReplica primary = Given.Primary() with { RecordRevision = 50, PeerNode = "node-x" };
        ObservedReplica friend = Given.Secondary() with { Node = "node-x" };
        Written(Input(InSync, primary, Given.Secondary(), friend)).Secondary.ShouldBe("node-b");
        VolumePlanner.Plan(Input(InSync, primary with { RecordedSecondary = SecondaryState.InSync }, Given.Secondary(), friend))
            .Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_secondary_does_not_become_primary_by_its_own_report()
    {
        VolumePlanner.Plan(Input(InSync, Given.Primary(), Claim("node-b"))).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(Input(Stale, Given.Primary(), Claim("node-b"))).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(Input(Stale, Dead, Claim("node-b"))).Actions.ShouldBeEmpty();
        VolumePlanner.Plan(Input(Stale, Given.Primary(7, ReplicaState.Fenced) with { HighestTerm = 9 }, Claim("node-b")))
            .Actions.ShouldBeEmpty();
    }

    [Fact]
    public void A_secondary_cannot_undo_Stale_with_an_earlier_report_of_its_primary()
    {
        ObservedReplica earlier =
            Given.Primary() with { RecordId = "r1", RecordRevision = 9, PeerNode = "node-b", RecordedSecondary = SecondaryState.InSync };

        Written(Input(Stale, earlier, Given.Secondary() with { RecordRevision = 50 })).SecondaryState.ShouldBe(SecondaryState.Stale);
    }

    [Fact]
    public void No_consent_is_needed_if_the_recorded_primary_agrees_or_a_failover_is_due()
    {
        ObservedReplica former = Given.Secondary(9) with { Node = "node-a", RecordRevision = 99 };

        Written(Input(Stale, former, Claim("node-b"))).Primary.ShouldBe("node-b");
        Written(Input(InSync, Dead, Claim("node-b"))).Primary.ShouldBe("node-b");
    }

    [Fact]
    public void A_former_holder_does_not_block_a_failover_of_a_confirmed_record() =>
        Written(Input(InSync, Dead, Given.Secondary(), Claim("node-x")) with { IsRecordConfirmed = true }).Primary.ShouldBe("node-b");

    [Fact]
    public void A_forced_failover_prefers_the_secondary_that_is_in_sync_to_any_claim()
    {
        ObservedReplica former = Given.Secondary() with { Node = "node-x", Content = "g2", FormerContents = ["g1"] };

        Written(Input(InSync, Dead, Given.Secondary() with { Content = "g1" }, former) with { Intent = Forced }).Primary.ShouldBe("node-b");
    }

    [Fact]
    public void An_ignored_copy_is_kept_and_can_be_trusted_after_the_revision_has_caught_up()
    {
        VolumeInput input =
            Input(InSync with { Revision = 200 }, Given.Primary(), Given.Secondary(), Claim("node-x")) with { IsRecordConfirmed = true };

        VolumePlanner.Plan(input).State.ShouldBe(VolumeState.Protected);
        VolumePlanner.Plan(input).Actions.ShouldBeEmpty();
        Written(input with { TrustedNodes = ["node-x"] }).Primary.ShouldBe("node-x");
    }

    private static ObservedReplica Claim(string node) =>
        Given.Primary(9, ReplicaState.Degraded) with { Node = node, RecordRevision = 100, RecordedSecondary = SecondaryState.Stale };

    private static VolumeInput Input(VolumeRecord record, params ObservedReplica[] nodes) =>
        new(Given.Uid, Given.Spec(), record, nodes, VolumeIntent.None) { Candidates = [], Holders = [.. nodes.Select(n => n.Node)] };

    private static VolumeRecord Written(VolumeInput input) =>
        VolumePlanner.Plan(input).Actions.OfType<VolumeAction.ReplaceRecord>().ShouldHaveSingleItem().Next;
}
