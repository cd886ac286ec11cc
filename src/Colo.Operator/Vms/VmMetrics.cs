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
    }

    public void Observe(Resource<ProtectedVirtualMachine> vm, VmOutcome outcome)
    {
        string[] labels = [vm.Key.Namespace, vm.Key.Name];
        VmStatus status = outcome.Status;
        bool shouldRun = vm.Value.Spec.Running && !vm.IsBeingDeleted;
        string primary = status.Record.Primary?.Node ?? "", secondary = status.Record.Secondary?.Node ?? "";
        phases.Show(vm.Key, ([$"{status.Phase}"], 1));
        info.Show(vm.Key, ([vm.Value.Spec.Protection.Mode.ToString(), primary, secondary], 1));
        volumes.Show(vm.Key, vm.Value.VolumeNames().Select(volume => (new[] { volume }, 1.0)));
        Show(ready, labels, shouldRun ? Holds(ConditionType.Ready) : null);
        Show(isProtected, labels, shouldRun ? Holds(ConditionType.Protected) : null);
        Show(pauses, labels, status.Checkpoint?.LastPause.Value.TotalSeconds);
        failovers.WithLabels(labels).Inc(outcome.Events.Count(e => e.Reason == "FailoverCompleted"));

        double Holds(string type) => status.Conditions.Any(c => c.Type == type && c.Status == "True") ? 1 : 0;
    }

    public void Forget(ObjectKey vm)
    {
        string[] labels = [vm.Namespace, vm.Name];
        phases.Forget(vm);
        info.Forget(vm);
        volumes.Forget(vm);
        ready.RemoveLabelled(labels);
        isProtected.RemoveLabelled(labels);
        pauses.RemoveLabelled(labels);
        failovers.RemoveLabelled(labels);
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
