using Colo.Contracts;

namespace Colo.Control;

// The rules of a hot plug. The record lists a device before QEMU gets it, and until QEMU has lost it. So a migration's target has every
// device of its source, and no other VM gets a volume that the guest still uses.
public static partial class VmPlanner
{
    /// <summary>A guest that keeps a device for longer no longer holds up a migration. The target then repeats the request.</summary>
    public static readonly TimeSpan ReleaseTime = TimeSpan.FromSeconds(30);

    /// <summary>Why no device is added now, or null.</summary>
    internal static string? PlugBackOff(VmInput input) => input.Record.PlugFailure is { } failure && BacksOff(failure, input.Now)
        ? $"{failure.Message}. The next attempt is at {RetryTime(failure):u}"
        : null;

    private static VmReason? PlugBeforeMigration(VmInput input) =>
        input.Record.Plug is { } plug && (!plug.Removes || input.Now - plug.StartTime < ReleaseTime)
            ? new(VmStatusReason.HotPlug, $"{plug.Describe()} is being {(plug.Removes ? "removed" : "added")}")
            : null;

    private static VmPlan? BeginPlug(VmInput input)
    {
        if (input is not { Record: { Plug: null, Migration: null, Secondary: null } record, Primary.State: VmState.Running })
        {
            return null;
        }

        IReadOnlyList<PendingChange> changes = PendingChanges.Of(input);
        return changes.FirstOrDefault(change => change is { Plug: not null, Obstacle: null }) is { } next
            ? Change(record with { Machine = next.Machine ?? record.Machine, Plug = Ordered(input, next.Plug!) })
            : record.PlugFailure is not null && !changes.Any(change => change.Plug is { Removes: false })
                ? Change(record with { PlugFailure = null })
                : null;
    }

    private static VmPlan? AdvancePlug(VmInput input)
    {
        if (input.Record is not { Plug: { } plug, Migration: null } record)
        {
            return null;
        }

        if (record.Primary is null)
        {
            return Change(record with { Machine = plug.Removes ? plug.RemoveFrom(record.Machine!) : record.Machine, Plug = null });
        }

        // This removal clears up after an addition that has failed.
        bool isUndo = record.PlugFailure?.Time == plug.StartTime && plug.Removes;
        if (input.Primary.Report is not { } report || report.PlugId != plug.Id)
        {
            // The guest may have released the device already, so the keeper must confirm that it is back.
            return plug.Removes && !isUndo && input.WantedDisks is not null && PendingChanges.Of(input).All(c => c.What != plug.Describe())
                ? Change(record with { Plug = Ordered(input, plug with { Removes = false }) })
                : null;
        }

        if (plug.Removes)
        {
            return Change(
                record with { Machine = plug.RemoveFrom(record.Machine!), Plug = null },
                isUndo ? null : new(VmEventReason.DeviceRemoved, $"The guest has released {plug.Describe()}"));
        }

        string fault = $"{plug.Describe()} cannot be added: {report.PlugFault}";
        return report.PlugFault.Length == 0
            ? Change(record with { Plug = null, PlugFailure = null }, new(VmEventReason.DeviceAdded, $"The guest has {plug.Describe()}"))
            : Change(
                record with
                {
                    Plug = Ordered(input, plug with { Removes = true }),
                    PlugFailure = Failure(input, fault, record.PlugFailure?.Count ?? 0),
                },
                new(VmEventReason.HotPlugFailed, Sentence(fault), IsWarning: true));
    }

    /// <summary>The ID follows the clock too, so that a restored record repeats none.</summary>
    private static VmPlug Ordered(VmInput input, VmPlug plug) =>
        plug with { Id = input.Now.ToUnixTimeMilliseconds() + input.Record.Revision, StartTime = input.Now };

    /// <summary>The rules of the spec exclude these in mode Lockstep, but the VM may have booted with an earlier spec.</summary>
    private static string? UnfitForLockstep(VmMachine? machine) => machine switch
    {
        { Offloads: true } => "network offloads in the kernel (vhost), whose frames lockstep cannot hold",
        { Cpu.Cores: > VmRules.MaxLockstepCores } => $"more than {VmRules.MaxLockstepCores} cores, which lockstep does not allow",
        { Cpu.DependsOnNode: true } => "the processor of its node, which lockstep does not allow",
        _ => null,
    };
}
