using Colo.Cli.Installation;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Ui;

/// <summary>Turns resources into views, and chooses their actions. No action may destroy data.</summary>
/// <param name="complete">Makes the arguments of a command from its words and the object's namespace.</param>
internal sealed class ViewBuilder(IEnumerable<ProtectedVirtualMachine> vms, Func<string[], string, string[]> complete)
{
    private static readonly string[] Risks =
        [ConditionType.ControlPlaneSurvives, ConditionType.SnapshotsProtected, ConditionType.SpecApplied, ConditionType.Bootable];

    private readonly ILookup<string, string> vmsByVolume =
        vms.SelectMany(VolumesOf, (vm, volume) => (vm, volume)).ToLookup(pair => pair.volume, pair => pair.vm.Metadata.Name);

    public static string IdOf(ObjectMetadata metadata) => $"{metadata.Namespace}/{metadata.Name}";

    /// <param name="namespace">That of its claim, if it has one.</param>
    /// <param name="name">That of its claim, if it has one.</param>
    public VolumeView Of(ReplicatedVolume volume, string @namespace, string name)
    {
        ReplicatedVolumeStatus status = volume.Status ?? new();
        VolumePhase phase = volume.Metadata.DeletionTimestamp is null ? status.Phase : VolumePhase.Deleting;
        string? vm = vmsByVolume[IdOf(volume.Metadata)].FirstOrDefault();
        List<ActionView> actions = [];
        string? notice = StandbyNotice.Of(volume.Metadata);
        if (notice is null && phase is VolumePhase.Protected or VolumePhase.SingleCopy or VolumePhase.Degraded or VolumePhase.Syncing)
        {
            actions.Add(new("Take a snapshot", complete(["snapshot", "create", name], @namespace)));
        }

        // A VM's disks follow the VM. With --to, a second click does not switch back.
        if (phase == VolumePhase.Protected && vm is null)
        {
            string[] targets = [.. status.Candidates().Where(node => node != status.NextSecondary).Order(StringComparer.Ordinal)];
            actions.AddRange(targets.Select(node => new ActionView(
                targets.Length > 1 ? $"Switch over to {node}" : "Switch over",
                complete(["switchover", name, $"--to={node}"], @namespace))));
        }

        return new(
            volume.Metadata, @namespace, name, vm, phase, $"{notice} {MissingCopies.ReasonOf(status)}".TrimStart(),
            [.. status.Conditions.Where(c => IsRisk(c) || c == StandbyNotice.SupersededIn(status)).Select(c => c.Message)],
            (status.Size ?? volume.Spec.Size).Bytes, volume.Spec.StoragePool, CopiesOf(status),
            status.Resync is { } resync ? new(resync.Percent, resync.BytesRemaining.Bytes, resync.EstimatedFinish) : null,
            ActionView.CommandOf(complete(["status", name], @namespace)), actions)
        {
            Damage = DataDamage.FailsReads(status) ? DataDamage.In(status)!.Message : null,
            LacksCopy = MissingCopies.In(status) is not null,
            IsCatchingUp = notice is not null && phase == VolumePhase.Provisioning && status.Fill is { Step: not FillStep.Failed }
                && (status.SecondaryState == SecondaryState.InSync || volume.Spec.Replicas == 1),
        };
    }

    public VmView Of(ProtectedVirtualMachine vm)
    {
        VmStatus status = vm.Status ?? new();
        string? notice = status.Record.Primary is null ? StandbyNotice.Of(vm.Metadata) : null;
        List<ActionView> actions = notice is not null ? [] : [vm.ShouldRun ? Action("Stop", "stop") : Action("Start", "start")];
        if (status.Record.Migration is null && status.Conditions.Any(c => c is { Type: ConditionType.Migratable, Status: "True" }))
        {
            actions.Add(Action("Migrate", "migrate"));
        }

        return new(
            IdOf(vm.Metadata), vm.Metadata.Namespace, vm.Metadata.Name, status.Phase, notice ?? status.Message,
            [.. status.Conditions.Where(IsRisk).Select(c => c.Message)], vm.Spec.Protection.Mode.ToString(), status.Record.Primary?.Node,
            status.Addresses ?? [], [.. VolumesOf(vm)], status.Record.Machine?.Profile.HasScreen == true, Action("", "status").Command,
            actions)
        {
            IsHeld = notice is not null,
        };

        ActionView Action(string label, string verb) => new(label, complete(["vm", verb, vm.Metadata.Name], vm.Metadata.Namespace));
    }

    private static bool IsRisk(VolumeCondition condition) =>
        condition.Type is ConditionType.MountDead or ConditionType.BufferFull or ConditionType.DataDamaged or ConditionType.CopiesDiffered
            ? condition.Status == "True"
            : condition.Status == "False" && Risks.Contains(condition.Type);

    /// <summary>The record gives the roles, because a silent copy reports none, and a replaced one may report its former role.</summary>
    private static CopyView[] CopiesOf(ReplicatedVolumeStatus status) =>
    [
        .. from replica in status.Replicas
           let role = replica.Node == status.CurrentPrimary ? Role.Primary
               : status.Nodes().Contains(replica.Node) && replica.Node != status.NextSecondary ? Role.Secondary
               : Role.None
           where role != Role.None || replica.Node == status.NextSecondary
           orderby role == Role.None, role != Role.Primary, replica.Node
           select new CopyView(replica.Node, role, replica.State, replica.Online, replica.InSync, replica.Checksums),
    ];

    private static IEnumerable<string> VolumesOf(ProtectedVirtualMachine vm) =>
        vm.VolumeNames().Select(name => $"{vm.Metadata.Namespace}/{name}");
}
