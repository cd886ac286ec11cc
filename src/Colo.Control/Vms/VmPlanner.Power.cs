using Colo.Contracts;

namespace Colo.Control;

// The rules for a guest that shuts down. That is no failure, whether the guest, the record or the kubelet has caused it.
public static partial class VmPlanner
{
    private enum Shutdown
    {
        ByGuest,
        BySignal,
    }

    /// <summary>An addition to the status's message.</summary>
    internal static string ClockNote(VmInput input) =>
        input.Primary.Report?.ClockFault is [_, ..] fault ? $". The guest's clock is behind, and its agent cannot set it ({fault})" : "";

    private static VmPlan? FollowPower(VmInput input) => AnswerStart(input) ?? EndPowerOff(input) ?? NoteShutdown(input);

    /// <summary>A kubelet that shuts down ends its pods one priority after the other. The guest need not wait for its turn.</summary>
    private static bool IsEvicted(VmInput input, VmInstance primary) =>
        input.Primary.Hosted?.State == HostedState.Terminating || input.IsShuttingDown(primary.Node);

    private static VmFailover? FailoverOfShutdown(VmInput input, string node) =>
        input.Record.LastStop is { } stop && input.Now - stop.Time < RecoveryTime
        && input.Disks[0].Nodes.FirstOrDefault(other => other != node && input.IsShuttingDown(other)) is { } former
            ? NewFailover(input, node, $"{former} shuts down") with { Reboots = true }
            : null;

    /// <summary>This request does not expire, so that it can be part of a manifest.</summary>
    private static VmPlan? AnswerStart(VmInput input)
    {
        if (input.Request is not { Verb: VmRequest.Start } request || request.Time == input.Record.LastRequest?.Time)
        {
            return null;
        }

        RequestStatus answer = new() { Verb = request.Verb, Time = request.Time };
        return input.Spec.Running
            ? Change(
                input.Record with
                {
                    PoweredOff = null,
                    LastRequest = answer with { Outcome = RequestOutcome.Accepted, Message = "The VM may run" },
                },
                new(VmEventReason.RequestAccepted, "The VM may run"))
            : Change(
                input.Record with { LastRequest = answer with { Outcome = RequestOutcome.Refused, Message = "spec.running is false" } },
                new(VmEventReason.RequestRefused, "The start was refused: spec.running is false", IsWarning: true));
    }

    private static VmPlan? EndPowerOff(VmInput input) =>
        input.Record.PoweredOff == true && input.Spec is not { Running: true, OnPowerOff: PowerOffPolicy.StayOff }
            ? Change(input.Record with { PoweredOff = null })
            : null;

    /// <summary>Finds a shutdown that the record has not ordered.</summary>
    private static VmPlan? NoteShutdown(VmInput input)
    {
        if (input.Record is not { Primary: { } primary, ShutdownTime: null } record)
        {
            return null;
        }

        VmRecord off = record with { Primary = null, Secondary = null, Failover = null };
        if (ShutdownOf(input.Primary) == Shutdown.ByGuest)
        {
            // A guest that watches the UPS itself must return with the power.
            bool isForGood = input.Site is null && !input.IsShuttingDown(primary.Node);
            return Ended(off with { PoweredOff = isForGood ? true : null }, NewStop(input, isForced: false, "the guest has powered off"));
        }

        // Both VMs execute a poweroff, and the secondary may be faster.
        if (record.Secondary is { } follower && ShutdownOf(input.Secondary) == Shutdown.ByGuest)
        {
            string text = $"the guest of the secondary VM on {follower.Node} has powered off";
            VmFailure wait = Failure(input, text, record.SecondaryFailure?.Count ?? 0);
            return Change(
                record with { Secondary = null, Failover = null, SecondaryFailure = wait },
                new(VmEventReason.ProtectionEnded, Sentence(text)));
        }

        // Nothing is left of a pod that was deleted while no operator watched it.
        string? reason = ShutdownOf(input.Primary) == Shutdown.BySignal ? $"the guest has shut down, because {primary.Node} ended its pod"
            : primary.Stage != InstanceStage.Launching && input.Primary is { Hosted: null, Report: null }
                ? $"its pod on {primary.Node} was deleted while no operator ran"
            : null;
        if (reason is null)
        {
            return null;
        }

        // The primary has left the network before its guest shut down, so its secondary can continue from the last checkpoint.
        return Ended(
            record.Secondary is { Stage: InstanceStage.InSync } secondary && DropSecondary(input) is null
                ? record with { Primary = null, Failover = record.Failover ?? NewFailover(input, secondary.Node, reason) }
                : off,
            NewStop(input, isForced: false, reason));
    }

    /// <param name="end">Why the primary has ended. Null if its time is over.</param>
    private static VmPlan EndShutdown(VmInput input, string? end)
    {
        VmStop stop = ShutdownOf(input.Primary) is not null
            ? NewStop(input, isForced: false, "the guest has shut down")
            : NewStop(input, isForced: true, end is null
                ? $"the guest did not shut down within {input.Spec.ShutdownTimeout}, so it was powered off"
                : $"the guest did not shut down before its VM ended: {end}");

        // The disks of a requested failover begin to move only now.
        VmFailover? failover = input.Record.Failover is { } moving ? moving with { StartTime = input.Now } : null;
        return Ended(input.Record with { Primary = null, ShutdownTime = null, Failover = failover }, stop);
    }

    /// <summary>Null unless the guest has shut down. The kubelet ends the keeper right after QEMU, so its report may be missing.</summary>
    private static Shutdown? ShutdownOf(ObservedInstance seen) => seen switch
    {
        { Report: { State: VmState.PoweredOff, Message.Length: 0 } report } => report.IsTerminating ? Shutdown.BySignal : Shutdown.ByGuest,
        { State: VmState.PoweredOff or VmState.Failed } => null,
        { Hosted.ExitCode: VmDirectory.PowerOffExitCode } => Shutdown.ByGuest,
        { Hosted.ExitCode: 0 } => Shutdown.BySignal,
        _ => null,
    };

    private static VmReason WhyStopped(VmInput input) => input.Record switch
    {
        _ when input.Standby is { } standby => new(VmStatusReason.Standby, $"Stopped: it boots when the Standby {standby} is promoted"),
        { PoweredOff: true } => new(VmStatusReason.PoweredOff, "Stopped: the guest has powered off. Run `vm start` to boot it"),
        { LastStop: { IsForced: true } stop } => new(VmStatusReason.Stopped, $"Stopped: {stop.Reason}"),
        _ => new(VmStatusReason.Stopped, "Stopped"),
    };

    private static VmPlan Ended(VmRecord next, VmStop stop) => Change(
        next with { LastStop = stop },
        new(
            stop.IsForced ? VmEventReason.PowerCut : VmEventReason.Stopped, char.ToUpperInvariant(stop.Reason[0]) + stop.Reason[1..],
            IsWarning: stop.IsForced));

    private static VmStop NewStop(VmInput input, bool isForced, string reason) =>
        new() { Time = input.Now, IsForced = isForced, Reason = reason };
}
