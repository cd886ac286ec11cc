using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Asks the planner's own rules what they would do without a node. Their input is the published status instead of the agents' reports.
/// </summary>
public sealed class LossForecast
{
    /// <summary>Longer than every timeout.</summary>
    private static readonly TimeSpan Forever = TimeSpan.FromDays(100_000);

    private readonly string dead;
    private readonly string? controlPlaneStops;
    private readonly Dictionary<(string Namespace, string Volume), DiskGroup> groups = [];

    /// <summary>Each rebuilt copy takes its room from these.</summary>
    private NodeFacts[] nodes;

    private LossForecast(string dead, IEnumerable<NodeFacts> nodes, string? controlPlaneStops)
    {
        (this.dead, this.controlPlaneStops) = (dead, controlPlaneStops);
        this.nodes = [.. nodes.Select(node => node.Name == dead ? node with { AgentAnswers = false } : node)];
    }

    /// <param name="nodes">All nodes of the cluster.</param>
    /// <param name="controlPlaneStops">See <see cref="ControlPlaneLayout.CauseOf"/>.</param>
    public static NodeLoss Of(
        string dead, IEnumerable<NodeFacts> nodes, IEnumerable<ReplicatedVolume> volumes, IEnumerable<ProtectedVirtualMachine> vms,
        string? controlPlaneStops)
    {
        LossForecast forecast = new(dead, nodes, controlPlaneStops);
        Dictionary<(string, string), ReplicatedVolume> placed =
            volumes.Where(volume => volume.Status is { Term: > 0, CurrentPrimary.Length: > 0 }).ToDictionary(KeyOf);
        ProtectedVirtualMachine[] machines = [.. vms];
        foreach (ProtectedVirtualMachine vm in machines)
        {
            GroupDisk[] disks = [.. DisksOf(vm).Select(placed.GetValueOrDefault).OfType<ReplicatedVolume>().Select(GroupDisk.Of)];
            if (disks.Length > 1)
            {
                forecast.Remember(vm.Metadata.Namespace, new(vm.Metadata.Name, disks));
            }
        }

        VolumeLoss[] losses =
        [
            .. from volume in placed.Values
               let hasCopy = volume.Status!.Nodes().Contains(dead)
               let hasPod = volume.Status!.Consumers?.Any(consumer => consumer.Node == dead) == true
               where hasCopy || hasPod
               let loss = hasCopy ? forecast.Of(volume) : new(volume, LossOutcome.Continues, volume.Status!.CurrentPrimary)
               select loss with { LosesPod = hasPod },
        ];
        ILookup<(string, string), VolumeLoss> byVolume = losses.ToLookup(loss => KeyOf(loss.Volume));
        RoomLedger ledger = new(
            forecast.nodes.Where(node => node.VmRoom is not null).ToDictionary(n => n.Name, n => n.VmRoom!, StringComparer.Ordinal),
            machines.Select(DemandOf));
        IEnumerable<VmLoss?> ofVms =
            machines.Select(vm => forecast.Of(vm, [.. DisksOf(vm).SelectMany(disk => byVolume[disk])], new(ledger, DemandOf(vm))));
        return new(dead, controlPlaneStops, losses, [.. ofVms.OfType<VmLoss>()]);

        VmDemand DemandOf(ProtectedVirtualMachine vm) =>
            VmDemand.Of(vm, name => placed.GetValueOrDefault((vm.Metadata.Namespace, name)), node => node == dead);
    }

    private VolumeLoss Of(ReplicatedVolume volume)
    {
        ReplicatedVolumeStatus status = volume.Status!;
        VolumeRecord record =
            new VolumeRecord(volume.DataUid, status.Term, status.CurrentPrimary, "", SecondaryState.None, initialized: true)
                .WithSecondaries(status.Secondaries()) with
            { NextSecondary = status.NextSecondary ?? "" };
        VolumeInput input = new(volume.DataUid, volume.Spec, record, Observe(volume, record), VolumeIntent.None)
        {
            Metadata = volume.Metadata,
            Candidates = nodes,
            DiskSizeBefore = status.Size,
        };
        Failover failover = Failover.Best(input, record);
        string survivor = record.Primary == dead ? failover.Record.Secondary : record.Primary;
        string? obstacle = failover.State switch
        {
            // The advice that follows the cause is for a node that has really died.
            VolumeState.PrimaryLost when record.Primary == dead => failover.Explain().Split([". ", ": run `"], StringSplitOptions.None)[0],
            not null when record.Primary != dead => $"its primary on {survivor} does not serve",
            _ => failover.IsInSync && controlPlaneStops is not null ? "the control plane stops" : null,
        };
        if (obstacle is not null)
        {
            return new(volume, LossOutcome.Stops, obstacle);
        }

        LossOutcome outcome = record.Primary != dead ? LossOutcome.Continues
            : failover.Successor.RollsBack ? LossOutcome.RollsBack
            : LossOutcome.FailsOver;
        VolumeLoss loss = new(volume, outcome, survivor);
        VolumeRecord after = record.Primary == dead
            ? record.TakenOver(survivor, SecondaryState.Stale)
            : record.WithState(dead, SecondaryState.Stale);

        // The target of a move takes the place of the lost copy.
        return controlPlaneStops is not null || dead == record.NextSecondary ? loss
            : after.NextSecondary is [_, ..] next ? loss with { RebuiltOn = next }
            : after.Secondaries.Count >= volume.Spec.Replicas ? loss
            : WithRebuild(loss, input, after);
    }

    private VolumeLoss WithRebuild(VolumeLoss loss, VolumeInput before, VolumeRecord record)
    {
        ObservedReplica primary =
            new(record.Primary, TimeSpan.Zero) { Role = Role.Primary, Term = record.Term, State = ReplicaState.Degraded };
        DiskGroup? group = groups.GetValueOrDefault(KeyOf(loss.Volume));
        VolumeInput input = before with { Record = record, Nodes = [primary, new(dead, Forever)], Group = group };
        if (input.WantsSingleCopy || Replacement.Due(input, record, primary, input.Replica(dead)) is null)
        {
            return loss;
        }

        if (Replacement.Target(input, record, dead, out string refusal) is not { } target)
        {
            string missing = record.Secondaries.Count > 1 ? "fourth" : "third";
            return loss with { NoRebuild = nodes.Length > record.Secondaries.Count + 1 ? refusal : $"there is no {missing} node" };
        }

        nodes = [.. nodes.Select(node => node.Name == target ? node.WithCopyOf(input.SpecWithDiskSize) : node)];
        if (group is not null)
        {
            Remember(input.Metadata.Namespace, group.With(input.Metadata.Name, record.Without(dead).WithAdded(target)));
        }

        return loss with { RebuiltOn = target };
    }

    /// <summary>Null if the VM is off, or does not use the node.</summary>
    private VmLoss? Of(ProtectedVirtualMachine vm, VolumeLoss[] disks, RoomForVm room)
    {
        if (vm.Status?.Record is not { Primary: { } primary } record || disks is not [var first, ..])
        {
            return null;
        }

        // The VM boots beside the primary of its first disk, or else on another node that has all its disks in sync.
        string[] targets =
        [
            .. first.Volume.Status!.Candidates().Prepend(first.Detail).Distinct(StringComparer.Ordinal)
                .Where(node => nodes.Any(facts => facts.Name == node && facts.AgentAnswers))
                .Where(node => disks.All(disk => disk.Detail == node || disk.Volume.Status!.Candidates().Contains(node)))
                .DefaultIfEmpty(first.Detail),
        ];
        string target = targets.FirstOrDefault(node => room.LackAfterLoss(dead, node) is null) ?? targets[0];
        return disks.FirstOrDefault(disk => disk.Outcome == LossOutcome.Stops) is { } stopped
                ? new(vm, LossOutcome.Stops, $"its volume {stopped.Volume.Metadata.Name} stops")
            : primary.Node != dead ? new(vm, LossOutcome.Continues, primary.Node)
            : record.Secondary is { Stage: InstanceStage.InSync } secondary ? new(vm, LossOutcome.FailsOver, secondary.Node)
            : room.LackAfterLoss(dead, target) is { } lack ? new(vm, LossOutcome.Stops, lack)
            : new(vm, LossOutcome.Reboots, target);
    }

    private ObservedReplica[] Observe(ReplicatedVolume volume, VolumeRecord record) =>
    [
        .. from replica in volume.Status!.Replicas
           where record.Names(replica.Node)
           let node = nodes.FirstOrDefault(facts => facts.Name == replica.Node)
           let isPoolFailing = node?.Pools.GetValueOrDefault(volume.Spec.StoragePool) is { Healthy: false }
           select new ObservedReplica(replica.Node, replica.Online && node is { AgentAnswers: true } ? TimeSpan.Zero : Forever)
           {
               Role = replica.Role,
               State = Enum.TryParse(replica.State, out ReplicaState state) ? state : ReplicaState.Absent,
               Term = replica.Term,
               Error = replica.Error,
               PoolFailingFor = isPoolFailing ? Forever : null,
               PoolFault = isPoolFailing ? "see its node" : null,
           },
    ];

    private void Remember(string @namespace, DiskGroup group)
    {
        foreach (GroupDisk disk in group.Disks)
        {
            groups[(@namespace, disk.Name)] = group;
        }
    }

    private static IEnumerable<(string, string)> DisksOf(ProtectedVirtualMachine vm) =>
        vm.WithPresentDisks().VolumeNames().Select(name => (vm.Metadata.Namespace, name));

    private static (string, string) KeyOf(ReplicatedVolume volume) => (volume.Metadata.Namespace, volume.Metadata.Name);
}
