using Colo.Contracts;

namespace Colo.Control;

// The rules for a guest that shuts down.
public static partial class VmPlanner
{
    /// <param name="end">Why the primary has ended. Null if its time is over.</param>
    private static VmPlan EndShutdown(VmInput input, string? end)
    {
        VmStop stop = input.Primary is { State: VmState.PoweredOff, Report.Message.Length: 0 }
            ? NewStop(input, isForced: false, "the guest has shut down")
            : NewStop(input, isForced: true, end is null
                ? $"the guest did not shut down within {input.Spec.ShutdownTimeout}, so it was powered off"
                : $"the guest did not shut down before its VM ended: {end}");

        // The disks of a requested failover begin to move only now.
        VmFailover? failover = input.Record.Failover is { } moving ? moving with { StartTime = input.Now } : null;
        return Change(
            input.Record with { Primary = null, ShutdownTime = null, LastStop = stop, Failover = failover },
            new(stop.IsForced ? VmEventReason.PowerCut : VmEventReason.Stopped, Sentence(stop.Reason), IsWarning: stop.IsForced));
    }

    private static VmStop NewStop(VmInput input, bool isForced, string reason) =>
        new() { Time = input.Now, IsForced = isForced, Reason = reason };
}
