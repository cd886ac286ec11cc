using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Vms;

internal sealed class VmMetrics
{
    private readonly ObjectMetrics metrics;
    private readonly ObjectSeries phases;
    private readonly ObjectSeries info;
    private readonly ObjectSeries volumes;
    private readonly ObjectSeries ready;
    private readonly ObjectSeries isProtected;
    private readonly ObjectSeries pauses;
    private readonly Counter failovers;
    private readonly ObjectSeries migratable;
    private readonly ObjectSeries crowded;
    private readonly ObjectSeries remaining;
    private readonly ObjectSeries rates;
    private readonly ObjectSeries throttles;
    private readonly ObjectSeries migrationPauses;
    private readonly Counter migrations;
    private readonly Counter failedMigrations;

    public VmMetrics(CollectorRegistry registry)
    {
        metrics = new(registry, "vm");
        phases = metrics.Gauge("colo_vm_phase", "1 for the phase that the VM is in", "phase");
        info = metrics.Gauge(
            "colo_vm_info", "always 1. The labels have the VM's protection mode and nodes", "mode", "primary", "secondary");
        volumes = metrics.Gauge("colo_vm_volume", "1 for each volume of the VM", "volume");
        ready = metrics.Gauge("colo_vm_ready", "1 if the VM runs and its keeper answers. Absent if it should not run");
        isProtected = metrics.Gauge("colo_vm_protected", "1 if the VM is protected. Absent if it should not run");
        pauses = metrics.Gauge("colo_vm_checkpoint_pause_seconds", "time for which the last checkpoint paused the VM");
        failovers = metrics.Counter("colo_vm_failover_total", "completed moves of the VM to its other node, planned or not");
        migratable = metrics.Gauge("colo_vm_migratable", "1 if the VM can migrate now. Absent if it should not run");
        crowded = metrics.Gauge("colo_vm_shares_node", "1 if another VM of its anti-affinity group runs on the VM's node");
        remaining = metrics.Gauge("colo_vm_migration_remaining_bytes", "memory that the migration in progress has to copy");
        rates = metrics.Gauge("colo_vm_migration_bytes_per_second", "rate of the migration in progress");
        throttles = metrics.Gauge("colo_vm_migration_throttle_ratio", "share of CPU time that this migration takes from the guest");
        migrationPauses = metrics.Gauge("colo_vm_migration_pause_seconds", "pause of the guest in the last migration, if it succeeded");
        migrations = metrics.Counter("colo_vm_migration_total", "completed live migrations. They do not count as failovers");
        failedMigrations = metrics.Counter("colo_vm_migration_failures_total", "live migrations that have failed");
    }

    public void Observe(Resource<ProtectedVirtualMachine> vm, VmOutcome outcome)
    {
        string[] labels = [vm.Key.Namespace, vm.Key.Name];
        VmStatus status = outcome.Status;
        bool shouldRun = (vm.Value with { Status = status }).ShouldRun && !vm.IsBeingDeleted
            && status.Reason != VmStatusReason.SiteShutDown && DrillMarks.CreatorOf(vm.Value.Metadata, vm.Key.Namespace) is null;
        string primary = status.Record.Primary?.Node ?? "", secondary = status.Record.Secondary?.Node ?? "";
        phases.Show(vm.Key, ([$"{status.Phase}"], 1));
        info.Show(vm.Key, ([vm.Value.Spec.Protection.Mode.ToString(), primary, secondary], 1));
        volumes.Show(vm.Key, vm.Value.VolumeNames().Select(volume => (new[] { volume }, 1.0)));
        ready.Set(vm.Key, shouldRun ? Holds(ConditionType.Ready) : null);
        isProtected.Set(vm.Key, shouldRun ? Holds(ConditionType.Protected) : null);
        pauses.Set(vm.Key, status.Checkpoint?.LastPause.Value.TotalSeconds);
        failovers.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == VmEventReason.FailoverCompleted));
        migratable.Set(vm.Key, shouldRun ? Holds(ConditionType.Migratable) : null);
        crowded.Set(vm.Key, status.Conditions.Any(c => c is { Type: ConditionType.Apart, Status: "False" }) ? 1 : 0);
        remaining.Set(vm.Key, status.Migration?.RemainingBytes);
        rates.Set(vm.Key, status.Migration?.BytesPerSecond);
        throttles.Set(vm.Key, status.Migration?.ThrottlePercent / 100.0);
        migrationPauses.Set(vm.Key, status.Record.LastMigration?.Pause?.Value.TotalSeconds);
        migrations.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == VmEventReason.MigrationCompleted));
        failedMigrations.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == VmEventReason.MigrationFailed));

        double Holds(string type) => status.Conditions.Any(c => c.Type == type && c.Status == "True") ? 1 : 0;
    }

    public void Forget(ObjectKey vm) => metrics.Forget(vm);
}
