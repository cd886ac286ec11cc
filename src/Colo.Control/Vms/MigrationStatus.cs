using Colo.Contracts;

namespace Colo.Control;

/// <summary>Describes migrations for the status and the Events.</summary>
internal static class MigrationStatus
{
    public static VmMigrationProgress? ProgressOf(VmInput input) =>
        input.Primary.Report is { State: VmState.Migrating, Migration: { TotalBytes: > 0 } seen } report
        && report.SecondaryToken == input.Record.Migration?.Target?.Token
            ? new()
            {
                TotalBytes = seen.TotalBytes,
                RemainingBytes = seen.RemainingBytes,
                BytesPerSecond = seen.BytesPerSecond,
                DirtyBytesPerSecond = seen.DirtyBytesPerSecond,
                ThrottlePercent = seen.ThrottlePercent,
            }
            : null;

    /// <summary>The condition Migratable.</summary>
    public static (bool Holds, VmReason Reason) AbilityOf(VmInput input) =>
        input.Record.Migration is { } migration ? (true, new(VmStatusReason.Migrating, Describe(input, migration)))
        : VmPlanner.ObstacleToMigration(input) is { } obstacle
            ? (false, obstacle with { Message = $"It cannot migrate: {obstacle.Message}" })
        : (true, new(
            VmStatusReason.Migratable,
            $"It can migrate to {VmPlanner.DestinationOf(input)}"
                + (input.Record.Machine!.Image != input.Image ? ". Its QEMU is outdated. Run `vm migrate --upgrade`" : "")));

    /// <summary>A sentence to append to the status, or nothing.</summary>
    public static string Note(VmInput input) =>
        input.Record.Migration is { } migration
            ? $". {Describe(input, migration)}" + (migration.Failure is null ? $", because {migration.Reason}" : "")
                + (input.Secondary.Hosted?.Message is [_, ..] wait ? $". Meanwhile, {wait}" : "")
        : VmPlanner.ReasonToLeave(input) is not { } reason || input.Record is not { ShutdownTime: null, Failover: null } ? ""
        : VmPlanner.HoldsNode(input) ? $". It must migrate, because {reason}. {Hindrance(input)}"
        : input.Record.Secondary is null ? $". An eviction reboots it. {Hindrance(input)}"
        : "";

    /// <summary>The text of an Event while a drain or an evacuation waits for the VM, or null.</summary>
    public static string? WaitOfDrain(VmInput input) =>
        !VmPlanner.HoldsNode(input) || VmPlanner.ReasonToLeave(input) is null ? null
        : input.Record.Migration is { } migration
            ? Describe(input, migration) + (ProgressOf(input) is { } progress ? $": {progress.Describe()}" : "")
        : Hindrance(input) + (input.BlocksDrains
            ? ". To let it reboot instead, set spec.migration.fallback to Reboot"
            : $". If no migration begins within {new Duration(VmPlanner.MigrationWait)}, the VM reboots");

    private static string Describe(VmInput input, VmMigration migration) => migration.Failure is { } failure
        ? $"Its migration to {migration.Node} ends, because {failure}. That waits for its keeper on {input.Record.Primary?.Node}"
        : $"It migrates to {migration.Node}";

    private static string Hindrance(VmInput input) =>
        VmPlanner.ObstacleToMigration(input) is { } obstacle ? $"It cannot migrate now: {obstacle.Message}"
        : input.Record.MigrationFailure is { } failure ? $"Attempt {failure.Count} has failed: {failure.Message}"
        : input.Record.Secondary is not null ? "It waits for its secondary VM"
        : VmPlanner.AwaitsFreeNode(input) ? "It waits for a copy of its disks on a node without a VM of its group"
        : "It waits for the migrations of other VMs";
}
