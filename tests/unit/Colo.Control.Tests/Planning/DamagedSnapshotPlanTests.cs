using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>The volume is on a and b. Its former copy is on c.</summary>
public sealed class DamagedSnapshotPlanTests
{
    private static readonly SnapshotIdentity Monday = new() { Id = SnapshotIdentity.IdOf(1), Owner = "monday", SizeBytes = 1 << 20 };

    [Fact]
    public void Damaged_copies_ask_each_other_once()
    {
        SnapshotInput found = Input(Damaged("a"), Damaged("b")), asked = Input(Damaged("a", "b"), Damaged("b", "a"));

        Fetches(found).ShouldBe([("a", "b"), ("b", "a")]);
        Describe(found).Loss.ShouldBeNull();
        SnapshotPlanner.Plan(asked).ShouldBeEmpty();
        Describe(asked).Loss.ShouldStartWith("no copy can read the bytes 16384+16384");
    }

    [Theory]
    [InlineData(SecondaryState.InSync, "bc")]
    [InlineData(SecondaryState.Stale, "b")]
    public void Each_of_three_copies_in_sync_is_repaired_from_the_good_one(SecondaryState third, string repaired)
    {
        SnapshotInput input = Three(third, Good("a"), Damaged("b"), Damaged("c"));

        Fetches(input).ShouldBe([.. repaired.Select(node => ($"{node}", "a"))]);
        Fetches(Three(third, Damaged("a"), Damaged("b"), Good("c"))).ShouldBe([("a", "c"), ("b", "c")]);
    }

    [Fact]
    public void A_snapshot_counts_its_good_copies_but_not_the_target_of_a_move()
    {
        SnapshotInput input = Three(SecondaryState.Syncing, Good("a"), Good("b"), new("c", "", []));

        (Describe(input).GoodCopies, Describe(input).Unprotected).ShouldBe((2, "c does not have it yet"));
        Describe(input with { Record = input.Record with { NextSecondary = "c" } }).Unprotected.ShouldBeNull();
    }

    [Fact]
    public void An_older_agent_gets_no_damaged_source() =>
        Fetches(Input(Damaged("a") with { IsOutdated = true }, Damaged("b"))).ShouldBe([("b", "a")]);

    [Fact]
    public void A_block_is_not_lost_while_a_copy_is_silent()
    {
        ObservedSnapshot seen = Describe(Input(Damaged("a", "b")));

        seen.Loss.ShouldBeNull();
        seen.Locations.Single().AllNodesAnswer.ShouldBeFalse();
    }

    [Fact]
    public void A_former_copy_goes_only_when_it_can_supply_nothing()
    {
        SnapshotPlanner.Plan(Input(Damaged("a", "b", "c"), Damaged("b", "a"), Damaged("c"))).ShouldHaveSingleItem()
            .ShouldBeOfType<SnapshotAction.Fetch>();
        SnapshotPlanner.Plan(Input(Damaged("a", "b", "c"), Damaged("b", "a", "c"), Damaged("c")))
            .ShouldBe([new SnapshotAction.Remove("c", Monday.Id, OnlyIfCutting: false)]);
    }

    [Fact]
    public void The_tickets_of_all_copies_are_bound_to_the_reader()
    {
        IReadOnlyList<SnapshotLocation> all = Describe(Input(Damaged("a"), Damaged("b"))).Locations;

        SnapshotLocation given = all[0].Among(all).For("reader");

        given.Export.ShouldBe(ExportTicket.Bind("ticket/b", "reader"));
        given.Others.Single().Export.ShouldBe(ExportTicket.Bind("ticket/a", "reader"));
        given.ToString().ShouldNotContain("ticket");
    }

    private static ObservedSnapshot Describe(SnapshotInput input) => SnapshotPlanner.Describe(input).All.Single();

    private static (string Node, string Source)[] Fetches(SnapshotInput input) =>
        [.. SnapshotPlanner.Plan(input).Cast<SnapshotAction.Fetch>().Select(fetch => (fetch.Node, fetch.Source.Node))];

    private static SnapshotCopy Damaged(string node, params string[] lacking)
    {
        SnapshotReport report = new()
        {
            Snapshot = Monday,
            Stage = SnapshotStage.Complete,
            Export = $"ticket/{node}",
            Damaged = true,
            DamagedRanges = { new DiskRange { OffsetBytes = 16384, LengthBytes = 16384 } },
            LackingNodes = { lacking },
        };
        return new(node, "", [report]);
    }

    private static SnapshotCopy Good(string node) => new(node, "", [new() { Snapshot = Monday, Stage = SnapshotStage.Complete }]);

    private static SnapshotInput Three(SecondaryState third, params SnapshotCopy[] copies) =>
        Input(copies) with { Record = Input().Record.WithAdded("c").WithState("c", third) };

    private static SnapshotInput Input(params SnapshotCopy[] copies) =>
        new(new("uid", 1, "a", "b", SecondaryState.InSync), [new(Monday.Owner, Monday.Id)], copies);
}
