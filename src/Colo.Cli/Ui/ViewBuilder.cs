using Colo.Cli.Installation;
using Colo.Cli.Output;
using Colo.Cli.Vms;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Ui;

/// <summary>Turns resources into views, and chooses their actions. No action may destroy data.</summary>
/// <param name="complete">Makes the arguments of a command from its words and the object's namespace.</param>
internal sealed class ViewBuilder(Mode mode, IEnumerable<ProtectedVirtualMachine> vms, Func<string[], string, string[]> complete)
{
    private static readonly string[] Risks =
        [ConditionType.ControlPlaneSurvives, ConditionType.SnapshotsProtected, ConditionType.SpecApplied, ConditionType.Bootable];

    private readonly ILookup<string, string> vmsByVolume =
        vms.SelectMany(VolumesOf, (vm, volume) => (vm, volume)).ToLookup(pair => pair.volume, pair => pair.vm.Metadata.Name);

    public Forms Forms => new(mode.IsLocal, complete);

    public static string IdOf(ObjectMetadata metadata) => $"{metadata.Namespace}/{metadata.Name}";

    /// <param name="namespace">That of its claim, if it has one.</param>
    /// <param name="name">That of its claim, if it has one.</param>
    public VolumeView Of(ReplicatedVolume volume, string @namespace, string name)
    {
        ReplicatedVolumeStatus status = volume.Status ?? new();
        VolumePhase phase = volume.Metadata.DeletionTimestamp is null ? status.Phase : VolumePhase.Deleting;
        string? vm = vmsByVolume[IdOf(volume.Metadata)].FirstOrDefault();
        string? notice = StandbyNotice.Of(volume.Metadata);
        bool isDown = Severities.IsDown(status);
        string? unserved = notice is not null ? "a Standby holds the volume"
            : isDown || phase is not (VolumePhase.Protected or VolumePhase.SingleCopy or VolumePhase.Degraded or VolumePhase.Syncing)
                ? "the volume is not served"
            : null;
        string? pinned = vm is not null ? "a disk follows its VM"
            : phase == VolumePhase.FailingOver ? "its primary is changing"
            : phase != VolumePhase.Protected ? "no secondary is in sync"
            : null;

        // With --to, a second click does not switch back.
        string[] targets =
            [.. status.Candidates().Where(node => pinned is null && node != status.NextSecondary).Order(StringComparer.Ordinal)];
        ActionView[] actions =
        [
            new("Take a snapshot", complete(["snapshot", "create", name], @namespace), unserved),
            .. targets.Select(node => new ActionView(
                    targets.Length > 1 ? $"Switch over to {node}" : "Switch over",
                    complete(["switchover", name, $"--to={node}"], @namespace)))
                .DefaultIfEmpty(new("Switch over", complete(["switchover", name], @namespace), pinned ?? "a copy is moving")),
            .. notice is null ? Forms.OfVolume(name, @namespace) : [],
        ];
        return new(
            volume.Metadata, @namespace, name, vm, phase,
            QuotedCommands.Complete($"{notice} {MissingCopies.ReasonOf(status)}{FailedSourceOf(volume)}".TrimStart()),
            [.. status.Conditions.Where(c => IsRisk(c) || c == StandbyNotice.SupersededIn(status)).Select(MessageOf)],
            (status.Size ?? volume.Spec.Size).Bytes, volume.Spec.StoragePool, CopiesOf(status),
            status.Resync is { } resync ? new(resync.Percent, resync.BytesRemaining.Bytes, resync.EstimatedFinish) : null,
            ActionView.CommandOf(complete(["status", name], @namespace)), actions)
        {
            Damage = DataDamage.FailsReads(status) ? DataDamage.In(status)!.Message : null,
            IsDown = isDown,
            LacksCopy = MissingCopies.In(status) is not null,
            IsCatchingUp = notice is not null && phase == VolumePhase.Provisioning && status.Fill is { Step: not FillStep.Failed }
                && (status.SecondaryState == SecondaryState.InSync || volume.Spec.Replicas == 1),
        };
    }

    public VmView Of(ProtectedVirtualMachine vm)
    {
        VmStatus status = vm.Status ?? new();
        string? notice = status.Record.Primary is null ? StandbyNotice.Of(vm.Metadata) : null;
        VolumeCondition? migratable = status.Conditions.FirstOrDefault(c => c.Type == ConditionType.Migratable);
        string? held = notice is null ? null : "a Standby holds the VM";
        string? immobile = status.Record.Migration is not null ? "a migration is in progress"
            : status.Record.Primary is null || migratable is null ? "the VM does not run"
            : migratable.Status == "True" ? null
            : migratable.Message;
        return new(
            vm.Metadata, status.Phase, QuotedCommands.Complete(notice ?? status.Message),
            [.. status.Conditions.Where(IsRisk).Select(MessageOf)],
            vm.Spec.Protection.Mode.ToString(), status.Record.Primary?.Node, status.Addresses ?? [], [.. VolumesOf(vm)],
            status.Record.Machine?.Profile.HasScreen == true, Action("", "status").Command,
            [
                vm.ShouldRun ? Action("Stop", "stop", held) : Action("Start", "start", held), Action("Migrate", "migrate", immobile),
                .. notice is null ? Forms.OfVm(vm) : [],
            ])
        {
            IsHeld = notice is not null,
            IsDown = Severities.IsDown(status),
            Instance = status.Record.Primary?.Token,
            Migration = status.Record.Migration is { } migration
                ? new(migration.Node, status.Migration?.CopiedRatio, status.Migration?.Describe())
                : null,
            Details =
            [
                .. from row in VmStatusView.Rows(vm)
                   where row is { Label: not ("State" or "Standby" or "Migration" or "Disks"), Value: [_, ..] }
                   select KeyValuePair.Create(row.Label, row.Value!),
            ],
        };

        ActionView Action(string label, string verb, string? obstacle = null) =>
            new(label, complete(["vm", verb, vm.Metadata.Name], vm.Metadata.Namespace), obstacle);
    }

    /// <summary>The user and the query of a URL may be secrets.</summary>
    private static string FailedSourceOf(ReplicatedVolume volume) =>
        volume.Status?.Fill?.Step == FillStep.Failed && Uri.TryCreate(volume.Spec.Source.Url, UriKind.Absolute, out Uri? url)
            ? $" (source: {url.GetComponents(UriComponents.SchemeAndServer | UriComponents.Path, UriFormat.UriEscaped)})"
            : "";

    private static string MessageOf(VolumeCondition condition) => QuotedCommands.Complete(condition.Message);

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
