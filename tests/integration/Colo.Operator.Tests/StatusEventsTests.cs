using Colo.Contracts;
using Colo.Operator.Cluster;

namespace Colo.Operator.Tests;

public sealed class StatusEventsTests
{
    [Fact]
    public void A_valid_spec_that_finds_no_node_is_reported_once_as_NoPlacement()
    {
        Reasons(null, Unapplied("NoPlacement")).ShouldBe(["NoPlacement"]);
        Reasons(Unapplied("InvalidSpec"), Unapplied("NoPlacement")).ShouldBe(["NoPlacement"]);
        Reasons(Unapplied("NoPlacement"), Unapplied("NoPlacement")).ShouldBeEmpty();
    }

    [Theory]
    [InlineData(Control.VolumeStatusBuilder.OlderContentDropped)]
    [InlineData(Control.VolumeStatusBuilder.UnflushedWritesLost)]
    public void Dropped_content_is_reported_once(string name)
    {
        Reasons(null, Dropped()).ShouldBe([name]);
        Reasons(Dropped(), Dropped()).ShouldBeEmpty();

        ReplicatedVolumeStatus Dropped() => new() { Errors = [new() { Node = "b", Name = name, Message = "dropped" }] };
    }

    private static string[] Reasons(ReplicatedVolumeStatus? before, ReplicatedVolumeStatus now) =>
        [.. StatusEvents.Between(before, now, switchingOver: false).Select(e => e.Reason)];

    private static ReplicatedVolumeStatus Unapplied(string reason) => new()
    {
        Conditions = [new VolumeCondition { Type = ConditionType.SpecApplied, Status = "False", Reason = reason, Message = "" }],
    };
}
