using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>The volume is on a and b. Its former copy is on c.</summary>
public sealed class VmDefinitionPlanTests
{
    private static readonly SnapshotIdentity Monday = new() { Id = SnapshotIdentity.IdOf(1), Owner = "monday", SizeBytes = 4096 };

    [Fact]
    public void A_former_copy_stays_until_both_copies_have_the_definition()
    {
        SnapshotInput lacking = Input(null, Copy("a", has: true), Copy("b", has: false), Copy("c", has: true));

        SnapshotPlanner.Plan(lacking).ShouldBe([new SnapshotAction.CopyDefinition("b", Monday.Id)]);
        SnapshotPlanner.Describe(lacking).All.Single().Unprotected.ShouldBe("b does not have the definition of its VM yet");
        SnapshotPlanner.Plan(Input(null, Copy("a", has: true), Copy("b", has: true), Copy("c", has: true)))
            .ShouldBe([new SnapshotAction.Remove("c", Monday.Id, OnlyIfCutting: false)]);
    }

    [Fact]
    public void The_object_stands_in_for_an_agent_that_is_too_old()
    {
        SnapshotCopy old = Copy("b", has: false) with { IsOutdated = true };

        SnapshotPlanner.Plan(Input("AAAA", Copy("a", has: false), old)).ShouldBe([new SnapshotAction.CopyDefinition("a", Monday.Id)]);
        ObservedSnapshot seen = SnapshotPlanner.Describe(Input("AAAA", Copy("a", has: true), old)).All.Single();
        seen.Unprotected.ShouldBeNull();
        seen.DefinitionNodes.ShouldBe(["a"]);

        // A revert observes the copies without the objects.
        SnapshotPlanner.Describe(Input(null, Copy("a", has: true), old)).All.Single().Unprotected.ShouldBeNull();
    }

    private static SnapshotCopy Copy(string node, bool has) =>
        new(node, "", [new() { Snapshot = Monday, Stage = SnapshotStage.Complete, HasVmDefinition = has }]);

    private static SnapshotInput Input(string? inObject, params SnapshotCopy[] copies) => new(
        new("uid", 1, "a", "b", SecondaryState.InSync),
        [new(Monday.Owner, Monday.Id) { VmDefinition = inObject }],
        copies);
}
