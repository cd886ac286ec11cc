namespace Colo.Architecture.Tests.Reference;

/// <summary>Events and conditions, from the summaries of their constants.</summary>
internal static class StatusPages
{
    public static Page Events()
    {
        Page page = new("Events", """
            `kubectl colo events NAME` shows the Events of a volume, and `kubectl describe` those of any object.
            Each [reason of SpecApplied](conditions.md#reasons-of-specapplied) is also an Event of the volume. Only `Growing` is Normal.
            """);
        string[] types = ["EventReason", "VolumeEvent", "VmEventReason"];
        IEnumerable<Mark> events = types.SelectMany(ProductSource.ConstantsOf).Select(reason =>
            Mark.Parse(reason.Value, reason.Summary, "Normal", "Warning", "Normal or Warning")
                .ShouldNotBeNull($"start the summary of {reason.Type}.{reason.Name} like 'Warning on a volume.'"));
        foreach (IGrouping<string, Mark> ofObject in events.GroupBy(mark => mark.On))
        {
            page.Add($"## Events of {ofObject.Key}").Table(
                ["reason", "type", "meaning"],
                ofObject.OrderBy(e => e.Name, StringComparer.Ordinal).Select(e => new[] { Page.Code(e.Name), e.Kind, e.Meaning }));
        }

        return page;
    }

    public static Page Conditions() => new Page("Phases and conditions", """
        `status.phase` sums up an object, and `status.message` explains it. Scripts should wait for a condition:
        `kubectl wait --for=condition=Protected rvol/NAME`. The status is not updated while no operator runs. The primary still
        writes `status.secondaryState`, so `kubectl get` can then show Protected beside Stale. `kubectl colo status` shows Degraded instead.
        """)
        .Add("## Phases of a volume").List("phase", "VolumePhase")
        .Add("## Conditions of a volume").List("condition", "ConditionType")
        .Add("### Reasons").List("reason", "ConditionReason")
        .Add("### States as reasons", "Otherwise, the reason of Ready, Protected, Degraded and FailoverInProgress is the volume's state.")
        .List("reason", "VolumeState")
        .Add("### Reasons of SpecApplied", "The condition is False with these reasons.").List("reason", "UnappliedSpec")
        .Add("### Reasons of MountDead").List("reason", "MountDeadReason")
        .Add("### Reasons of ControlPlaneSurvives", "[The doctor](../doctor.md#the-control-plane) names the remedy.")
        .List("reason", "ControlPlaneRisk")
        .Add("## Phases of a VM").List("phase", "VmPhase")
        .Add("## Conditions of a VM", """
            `Ready` is True if the VM runs and its keeper answers. `Protected` is True in the phase Protected.
            Both conditions and `status.reason` use these reasons.
            """)
        .List("reason", "VmStatusReason")
        .Add("## The condition Ready of a schedule", "[Schedule snapshots](../tasks/schedule-snapshots.md#check-it) names the remedies.")
        .List("reason", "ScheduleReason")
        .Add("## A Standby", "[A standby site](../standby.md#set-it-up) names the remedies.")
        .List("phase", "WorkloadPhase").List("reason", "StandbyReason");

    private static Page List(this Page page, string what, string type) =>
        page.Table([what, "meaning"], ProductSource.ConstantsOf(type).Select(c => new[] { Page.Code(c.Value), Page.Prose(c.Summary) }));
}
