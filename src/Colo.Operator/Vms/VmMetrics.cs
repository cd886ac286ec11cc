using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Prometheus;

namespace Colo.Operator.Vms;

internal sealed class VmMetrics
{
    private static readonly string[] VmLabels = ["namespace", "vm"];

    private readonly ObjectSeries phases;
    private readonly ObjectSeries info;
    private readonly ObjectSeries volumes;
    private readonly Gauge ready;
    private readonly Gauge isProtected;
    private readonly Gauge pauses;
    private readonly Counter failovers;
    private readonly Gauge migratable;
    private readonly Gauge crowded;
    private readonly Gauge remaining;
    private readonly Gauge rates;
    private readonly Gauge throttles;
    private readonly Gauge migrationPauses;
    private readonly Counter migrations;
    private readonly Counter failedMigrations;

    public VmMetrics(CollectorRegistry registry)
    {
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        phases = new(make.CreateGauge("colo_vm_phase", "1 for the phase that the VM is in", [.. VmLabels, "phase"]));
        info = new(make.CreateGauge(
            "colo_vm_info", "always 1. The labels have the VM's protection mode and nodes", [.. VmLabels, "mode", "primary", "secondary"]));
        volumes = new(make.CreateGauge("colo_vm_volume", "1 for each volume of the VM", [.. VmLabels, "volume"]));
        ready = make.CreateGauge("colo_vm_ready", "1 if the VM runs and its keeper answers. Absent if it should not run", VmLabels);
        isProtected = make.CreateGauge("colo_vm_protected", "1 if the VM is protected. Absent if it should not run", VmLabels);
        pauses = make.CreateGauge("colo_vm_checkpoint_pause_seconds", "time for which the last checkpoint paused the VM", VmLabels);
        failovers = make.CreateCounter("colo_vm_failover_total", "completed moves of the VM to its other node, planned or not", VmLabels);
        migratable = make.CreateGauge("colo_vm_migratable", "1 if the VM can migrate now. Absent if it should not run", VmLabels);
        crowded = make.CreateGauge("colo_vm_shares_node", "1 if another VM of its anti-affinity group runs on the VM's node", VmLabels);
        remaining = make.CreateGauge("colo_vm_migration_remaining_bytes", "memory that the migration in progress has to copy", VmLabels);
        rates = make.CreateGauge("colo_vm_migration_bytes_per_second", "rate of the migration in progress", VmLabels);
        throttles = make.CreateGauge(
            "colo_vm_migration_throttle_ratio", "share of CPU time that this migration takes from the guest", VmLabels);
        migrationPauses = make.CreateGauge(
            "colo_vm_migration_pause_seconds", "pause of the guest in the last migration, if it succeeded", VmLabels);
        migrations = make.CreateCounter("colo_vm_migration_total", "completed live migrations. They do not count as failovers", VmLabels);
        failedMigrations = make.CreateCounter("colo_vm_migration_failures_total", "live migrations that have failed", VmLabels);
    }

    public void Observe(Resource<ProtectedVirtualMachine> vm, VmOutcome outcome)
    {
        string[] labels = [vm.Key.Namespace, vm.Key.Name];
        VmStatus status = outcome.Status;
        bool shouldRun = (vm.Value with { Status = status }).ShouldRun && !vm.IsBeingDeleted
            && status.Reason != VmStatusReason.SiteShutDown;
        string primary = status.Record.Primary?.Node ?? "", secondary = status.Record.Secondary?.Node ?? "";
        phases.Show(vm.Key, ([$"{status.Phase}"], 1));
        info.Show(vm.Key, ([vm.Value.Spec.Protection.Mode.ToString(), primary, secondary], 1));
        volumes.Show(vm.Key, vm.Value.VolumeNames().Select(volume => (new[] { volume }, 1.0)));
        Show(ready, labels, shouldRun ? Holds(ConditionType.Ready) : null);
        Show(isProtected, labels, shouldRun ? Holds(ConditionType.Protected) : null);
        Show(pauses, labels, status.Checkpoint?.LastPause.Value.TotalSeconds);
        failovers.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == "FailoverCompleted"));
        Show(migratable, labels, shouldRun ? Holds(ConditionType.Migratable) : null);
        Show(crowded, labels, status.Conditions.Any(c => c is { Type: ConditionType.Apart, Status: "False" }) ? 1 : 0);
        Show(remaining, labels, status.Migration?.RemainingBytes);
        Show(rates, labels, status.Migration?.BytesPerSecond);
        Show(throttles, labels, status.Migration?.ThrottlePercent / 100.0);
        Show(migrationPauses, labels, status.Record.LastMigration?.Pause?.Value.TotalSeconds);
        migrations.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == VmEventReason.MigrationCompleted));
        failedMigrations.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == VmEventReason.MigrationFailed));

        double Holds(string type) => status.Conditions.Any(c => c.Type == type && c.Status == "True") ? 1 : 0;
    }

    public void Forget(ObjectKey vm)
    {
        string[] labels = [vm.Namespace, vm.Name];
        phases.Forget(vm);
        info.Forget(vm);
        volumes.Forget(vm);
        Array.ForEach(
            [ready, isProtected, pauses, migratable, crowded, remaining, rates, throttles, migrationPauses], g => g.RemoveLabelled(labels));
        Array.ForEach([failovers, migrations, failedMigrations], counter => counter.RemoveLabelled(labels));
    }

    private static void Show(Gauge gauge, string[] labels, double? value)
    {
        if (value is null)
        {
            gauge.RemoveLabelled(labels);
        }
        else
        {
            gauge.WithLabels(labels).Set(value.Value);
        }
    }
}
