using Colo.Contracts;

namespace Colo.Control.Tests.Execution;

public sealed class StateEventTests
{
    [Fact]
    public void The_event_of_each_state_has_a_message_also_during_a_fill() => Enum.GetValues<VolumeState>()
        .Select(state => VolumePlan.Wait(state, "reason", default) with { Fill = new() { Step = FillStep.Copying } })
        .Select(plan => new ReconcileDecision(plan, null!, null!, new(), []).StateEvent)
        .ShouldAllBe(logged => logged.Message.Length > 0);
}
