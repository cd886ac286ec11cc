using Colo.Contracts;

namespace Colo.Control;

/// <summary>Everything that <see cref="VmPlanner"/> decides on.</summary>
/// <param name="Disks">Those of <see cref="VmRecord.PresentMachine"/>, or else those of the spec.</param>
public sealed record VmInput(string Uid, VmSpec Spec, VmRecord Record, IReadOnlyList<ObservedDisk> Disks, DateTimeOffset Now)
{
    /// <summary>The disks of the spec if <see cref="Disks"/> are those of the machine. Otherwise null.</summary>
    public IReadOnlyList<ObservedDisk>? WantedDisks { get; init; }

    /// <summary>The shared CDs of the spec. The other lists omit them, so they decide on no node and no failover.</summary>
    public IReadOnlyList<ObservedDisk> SharedCds { get; init; } = [];

    public ObservedInstance Primary { get; init; } = new();

    /// <summary>The secondary VM, or the target of a migration.</summary>
    public ObservedInstance Secondary { get; init; } = new();

    public VmRequest? Request { get; init; }

    public bool IsDeleted { get; init; }

    /// <summary>The name of the Standby that keeps the VM stopped, or null.</summary>
    public string? Standby { get; init; }

    public string? MacSeed { get; init; }

    public string Image { get; init; } = "";

    /// <summary>Why the host does not boot this spec, or null.</summary>
    public VmReason? Obstacle { get; init; }

    /// <summary>Why the host does not boot the record's machine again, or null.</summary>
    public VmReason? ObstacleToReboot { get; init; }

    public Func<string, bool> AcceptsVms { get; init; } = _ => true;

    public RoomForVm Room { get; init; } = RoomForVm.Unlimited;

    /// <summary>How long <see cref="VmPlanner.IsCutOffFromDisks"/> has been true without a break.</summary>
    public TimeSpan CutOffFor { get; init; }

    /// <summary>How long <see cref="VmPlanner.IsKeptFromMigrating"/> has been true without a break.</summary>
    public TimeSpan KeptFromMigratingFor { get; init; }

    /// <inheritdoc cref="IVmHost.IsShuttingDown"/>
    public Func<string, bool> IsShuttingDown { get; init; } = _ => false;

    /// <summary>An administrator lets a drain of the primary's node end.</summary>
    public bool IsDrainAllowed { get; init; }

    public bool BlocksDrains => Spec.Migration.Fallback == MigrationFallback.Block && !IsDrainAllowed;

    /// <inheritdoc cref="IVmHost.Group"/>
    public ObservedGroup? Group { get; init; }

    /// <inheritdoc cref="IVmHost.TryReserveMigration"/>
    public Func<bool> TryReserveMigration { get; init; } = () => true;

    /// <inheritdoc cref="IVmHost.Site"/>
    public SiteStop? Site { get; init; }

    /// <inheritdoc cref="IVmHost.Neighbours"/>
    public Func<IEnumerable<VmNeighbour>> Neighbours { get; init; } = () => [];

    /// <summary>How long the boot has waited for VMs with an earlier start order.</summary>
    public TimeSpan WaitedForVms { get; init; }

    /// <summary>How long this control plane has reconciled the VM without a pause.</summary>
    public TimeSpan ReconciledFor { get; init; } = TimeSpan.MaxValue;

    /// <summary>A disk that has not answered a request of the primary VM for some seconds, or null.</summary>
    public ObservedDisk? StalledDisk => Disks.FirstOrDefault(disk => Primary.StallOf(disk) is not null);

    public bool WantsToRun => Spec.Running && !IsDeleted && Record.PoweredOff != true && Standby is null;

    public bool WantsSecondary => WantsToRun && Spec.Protection is { Mode: ProtectionMode.Lockstep, Suspended: false };
}

/// <summary>A disk's volume, as its record and its status show it.</summary>
public sealed record ObservedDisk(string Volume)
{
    /// <summary>Stands for the UID of a missing volume in an empty drive.</summary>
    private const string NoUid = "none";

    public string Uid { get; init; } = "";

    /// <summary>Why a VM cannot boot with this volume, or null.</summary>
    public VmReason? Obstacle { get; init; }

    public string Primary { get; init; } = "";

    public string Secondary { get; init; } = "";

    /// <summary>The further secondaries, without the target of a move.</summary>
    public IReadOnlyList<SecondaryCopy> Others { get; init; } = [];

    /// <summary>The nodes whose agents do not answer, although the record may still call their copies InSync.</summary>
    public IReadOnlyList<string> Offline { get; init; } = [];

    /// <summary>It has or wants more than two copies.</summary>
    public bool HasThirdCopy { get; init; }

    /// <summary>The record allows a failover.</summary>
    public bool IsInSync { get; init; }

    /// <summary>It can fail over, and the agents that this needs work.</summary>
    public bool IsProtected { get; init; }

    /// <summary>A resync or a move has work left.</summary>
    public bool IsBeingCopied { get; init; }

    public bool IsManual { get; init; }

    public long Term { get; init; }

    public long RollbackTerm { get; init; }

    /// <inheritdoc cref="VmDisk.Reverts"/>
    public long? Reverts { get; init; }

    public long SizeBytes { get; init; }

    /// <summary>The volume's explanation of a move that has to wait, or null.</summary>
    public string? PendingMove { get; init; }

    /// <summary>The nodes of its copies, the primary first.</summary>
    public IEnumerable<string> Nodes => new[] { Primary, Secondary }.Concat(Others.Select(c => c.Node)).Where(node => node.Length > 0);

    /// <summary>True if a secondary on that node may take over.</summary>
    public bool IsInSyncOn(string node) => node == Secondary ? IsInSync : Others.Contains(new(node, SecondaryState.InSync));

    public bool IsProtectedOn(string node) => IsProtected && (node == Primary || (IsInSyncOn(node) && !Offline.Contains(node)));

    /// <summary>An empty drive needs no volume.</summary>
    public static ObservedDisk OfSharedCd(VmDiskSpec cd, string name, ReplicatedVolume? volume, ObjectMetadata? vm = null) => new(name)
    {
        Uid = volume?.DataUid ?? NoUid,
        Obstacle = cd.Ejected == true ? null
            : volume is null ? Missing(name)
            : volume.Spec.ReadOnly != true
                ? new(VmStatusReason.VolumeUnsuitable, $"the volume {name} can be shared only if it was created with spec.readOnly")
            : Unready(name, volume, vm),
    };

    public static ObservedDisk Of(string name, ReplicatedVolume? volume, string? otherUser, ObjectMetadata? vm = null)
    {
        if (volume is null)
        {
            return new(name) { Obstacle = Missing(name) };
        }

        ReplicatedVolumeStatus status = volume.Status ?? new();
        VolumeCondition? unapplied = status.Conditions.FirstOrDefault(c => c is { Type: ConditionType.SpecApplied, Status: "False" });

        // QEMU reads the size only when it starts. A growth that is refused or waits for a node does not hold up the VM.
        bool isGrowing = status.Phase == VolumePhase.Protected && status.Size?.Bytes < volume.Spec.Size.Bytes
            && unapplied?.Reason is null or UnappliedSpec.Growing;
        return new(name)
        {
            PendingMove = unapplied?.Reason == UnappliedSpec.NoPlacement ? unapplied.Message : null,
            Uid = volume.DataUid,
            Primary = status.CurrentPrimary,
            Secondary = status.CurrentSecondary,
            Others = [.. (status.OtherSecondaries ?? []).Where(copy => copy.Node != status.NextSecondary)],
            Offline = status.OtherSecondaries is null ? [] : [.. status.Replicas.Where(r => !r.Online).Select(r => r.Node)],
            HasThirdCopy = volume.Spec.Replicas > 2 || status is { OtherSecondaries: [_, ..], NextSecondary: null },
            IsInSync = status.SecondaryState == SecondaryState.InSync,
            IsProtected = status is { SecondaryState: SecondaryState.InSync, Phase: VolumePhase.Protected },
            IsBeingCopied = status.Resync is { Percent: < 100 },
            IsManual = volume.Spec.Failover.Policy == FailoverMode.Manual,
            Term = status.Term,
            RollbackTerm = status.RecordRollbackTerm ?? 0,
            Reverts = status.RecordFill is { Round: > 0 } revert ? revert.Round : null,
            SizeBytes = status.Size?.Bytes ?? 0,
            Obstacle =
                volume.Spec.ReadOnly == true
                    ? new(VmStatusReason.VolumeUnsuitable, $"the volume {name} is read-only, so it needs a Cdrom with `shared: true`")
                : otherUser is not null ? new(VmStatusReason.VolumeInUse, $"the volume {name} belongs to the VM {otherUser}")
                : status.Consumers is [_, ..] ? new(VmStatusReason.VolumeInUse, $"a pod uses the volume {name}")
                : volume.Spec.EffectiveCheckpointInterval is not null
                    ? new(VmStatusReason.VolumeUnsuitable, $"the volume {name} must have mode HighAvailability and take no checkpoints")
                : volume.Spec.Replicas == 1 && status.CurrentSecondary.Length == 0
                    ? new(VmStatusReason.VolumeUnsuitable, $"the volume {name} has one copy. Set its spec.replicas to 2")
                : Unready(name, volume, vm)
                    ?? (isGrowing ? new(VmStatusReason.VolumeNotReady, $"the volume {name} is growing to {volume.Spec.Size}") : null),
        };
    }

    private static VmReason Missing(string name) => new(VmStatusReason.VolumeMissing, $"the volume {name} does not exist");

    private static VmReason? Unready(string name, ReplicatedVolume volume, ObjectMetadata? vm)
    {
        ReplicatedVolumeStatus status = volume.Status ?? new();
        bool isReady = status.Conditions.Any(c => c is { Type: ConditionType.Ready, Status: "True" });
        return !isReady && status.Fill is { } fill
                ? new(fill.Step == FillStep.Failed ? VmStatusReason.ImportFailed : VmStatusReason.Importing, $"{name}: {status.Message}")
            : !isReady || !VolumeUse.IsKeptFor(volume, vm)
                ? new(VmStatusReason.VolumeNotReady, $"the volume {name} is {status.Phase}: {status.Message}")
            : null;
    }
}

/// <summary>An instance of the record, as its keeper and its host show it.</summary>
public sealed record ObservedInstance
{
    /// <summary>The keeper's last report, which may be old. Null if there was none.</summary>
    public VmReport? Report { get; init; }

    /// <summary>Time since the first of the calls that have failed in a row.</summary>
    public TimeSpan SilentFor { get; init; }

    /// <summary>The same for the node's agent. It is zero if only the keeper is silent.</summary>
    public TimeSpan AgentSilentFor { get; init; }

    /// <summary>Null if there is no pod or process.</summary>
    /// <remarks>A node that shuts down deletes no pod, so only the keeper knows that its pod is ending.</remarks>
    public HostedInstance? Hosted
    {
        get => field is { State: HostedState.Present } && Report is { IsTerminating: true }
            ? field with { State = HostedState.Terminating }
            : field;
        init;
    }

    /// <summary>No disk had its primary on this node when the keeper last answered.</summary>
    public bool HadRemoteDisks { get; init; }

    public bool Answers => Report is not null && SilentFor == TimeSpan.Zero;

    public VmState State => Report?.State ?? VmState.Idle;

    public StalledDisk? StallOf(ObservedDisk disk) => Answers ? Report!.StalledDisks.FirstOrDefault(stall => stall.Uid == disk.Uid) : null;
}

/// <param name="Name">In CamelCase, for the status.</param>
public sealed record VmReason(string Name, string Message);

/// <summary>Either a change of the record, or the state to report while the record stays.</summary>
public sealed record VmPlan(VmPhase Phase, VmReason Reason)
{
    /// <summary>The reconciler stores it, and plans again.</summary>
    public VmRecord? Next { get; init; }

    /// <summary>Reported when <see cref="Next"/> is stored.</summary>
    public VolumeEvent? Event { get; init; }

    /// <summary>The volumes whose primary should move to <see cref="SwitchoverNode"/>.</summary>
    public IReadOnlyList<ObservedDisk> Switchovers { get; init; } = [];

    public string SwitchoverNode { get; init; } = "";
}
