using Colo.Contracts;

namespace Colo.Control;

/// <summary>Finds why a running guest does not work. That matters more than its protection, so the status names it first.</summary>
internal static class GuestStatus
{
    /// <summary>Null if nothing is known, or if the plan has a more urgent reason.</summary>
    public static VmReason? TroubleOf(VmInput input, VmPlan plan) =>
        plan.Phase is not (VmPhase.Protected or VmPhase.NotProtected) || plan.Reason.Name == VmStatusReason.Impaired
            || input is not { StalledDisk: null, Primary: { Answers: true, Report: { } report } }
            ? null
            : report switch
            {
                { State: VmState.Running, Message: [var first, .. var rest] } =>
                    new(VmStatusReason.Impaired, rest.StartsWith("he ", StringComparison.Ordinal) ? "T" + rest : first + rest),
                { Activity: GuestActivity.InFirmware } => new(
                    VmStatusReason.InFirmware,
                    "The guest waits in its firmware or boot loader, and reads no disk. It may have found nothing to boot"),
                { Activity: GuestActivity.Asleep } => new(
                    VmStatusReason.GuestAsleep,
                    "The guest has suspended itself or switched off its virtio devices, and does not wake. `vm restart` boots it again"),
                _ => null,
            };
}
