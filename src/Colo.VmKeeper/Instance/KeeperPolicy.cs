namespace Colo.VmKeeper;

/// <summary>A keeper stores this before it acts, so that it can continue after its own restart.</summary>
internal sealed record KeeperState
{
    public VmState State { get; init; }

    public string Message { get; init; } = "";

    /// <summary>The highest revision of an order so far.</summary>
    public long Revision { get; init; }

    /// <summary>True until the takeover is complete.</summary>
    public bool IsSecondary { get; init; }

    /// <summary>True until this target of a migration has resumed the guest.</summary>
    public bool IsTarget { get; init; }

    /// <summary>The secondary with which this primary is in lockstep or was last, or the target of its last migration.</summary>
    public long SecondaryToken { get; init; }

    /// <summary>The reason why the migration to that target has failed.</summary>
    public string? MigrationFault { get; init; }

    /// <summary>This source has completed a copy, and never resumes the guest unless its disks drop the target.</summary>
    public bool HandsOver { get; init; }

    /// <summary>The time at which the copy of a migration became complete.</summary>
    public DateTimeOffset? MigratedAt { get; init; }

    /// <summary>On the source, the pause until then. On the target, the pause from then until the guest ran.</summary>
    public Duration? MigrationPause { get; init; }

    /// <summary>The shared CDs that did not answer before the start. QEMU starts without them.</summary>
    public IReadOnlyList<string>? MissingCds { get; init; }

    /// <summary>Checkpoints may have delayed the guest's clock.</summary>
    public bool WasInLockstep { get; init; }

    /// <summary>The setting with which that lockstep began. Null if an older keeper began it.</summary>
    public bool? ComparesPackets { get; init; }

    /// <summary>The reason for which the accelerator auto has chosen the emulator.</summary>
    public string? KvmFault { get; init; }

    /// <summary>The <see cref="VmDevices"/> of the last order that has changed them, as JSON.</summary>
    public string? Devices { get; init; }

    /// <summary>The endpoint of this secondary in protobuf's encoding.</summary>
    public byte[]? Endpoint { get; init; }
}

internal enum KeeperStep
{
    Wait,
    StartPrimary,
    StartSecondary,
    StartTarget,

    /// <summary>A primary is connected to its networks.</summary>
    GoLive,
    Listen,

    /// <summary>Checks a VM that runs alone.</summary>
    Supervise,
    PressPowerButton,
    BeginProtection,
    WatchCopy,
    WatchCheckpoints,
    WaitForPrimary,
    EndProtection,
    TakeOver,
    AwaitSource,
    ReceiveMemory,
    AwaitHandOver,
    ResumeOnTarget,
    BeginMigration,
    WatchMigration,
    HandOver,
    EndMigration,
    Abandon,
    GiveUp,
}

/// <summary>The keeper's state machine. README.md has a diagram.</summary>
internal static class KeeperPolicy
{
    /// <param name="secondaryToken">The secondary or the target that the order names.</param>
    public static KeeperStep Next(KeeperState own, VmGoal goal, long secondaryToken)
    {
        bool isAlone = goal is VmGoal.Run or VmGoal.ShutDown;
        bool wantsOther = goal is VmGoal.Protect or VmGoal.Migrate && secondaryToken != own.SecondaryToken;
        return own switch
        {
            { State: VmState.Failed or VmState.PoweredOff } => KeeperStep.Wait,
            _ when goal == VmGoal.GiveUp => KeeperStep.GiveUp,
            { State: VmState.Idle } => goal switch
            {
                VmGoal.Run => KeeperStep.StartPrimary,
                VmGoal.Follow => KeeperStep.StartSecondary,
                VmGoal.Receive => KeeperStep.StartTarget,
                VmGoal.ShutDown => KeeperStep.Abandon,
                _ => KeeperStep.Wait,
            },

            // A secondary never decides by itself that its primary is dead.
            { IsSecondary: true, State: VmState.Starting or VmState.Listening } when isAlone => KeeperStep.Abandon,
            { IsSecondary: true, State: VmState.Starting } => KeeperStep.Listen,
            { IsSecondary: true, State: VmState.Separating } => KeeperStep.TakeOver,
            { IsSecondary: true } when isAlone => KeeperStep.TakeOver,
            { IsSecondary: true, State: VmState.Listening } => KeeperStep.WaitForPrimary,
            { IsSecondary: true, State: VmState.Following } => KeeperStep.WatchCheckpoints,
            { IsSecondary: true } => KeeperStep.Wait,

            { IsTarget: true, State: VmState.Migrated } => isAlone ? KeeperStep.ResumeOnTarget : KeeperStep.AwaitHandOver,
            { IsTarget: true, State: VmState.Starting } => isAlone ? KeeperStep.Abandon : KeeperStep.AwaitSource,
            { IsTarget: true } => KeeperStep.ReceiveMemory,

            // A cancellation is too late now. Only a restored record lets such a source run, and its disks may reject that.
            { State: VmState.Migrated } => isAlone ? KeeperStep.EndMigration : KeeperStep.HandOver,
            { State: VmState.Migrating } =>
                isAlone || wantsOther || own.MigrationFault is not null ? KeeperStep.EndMigration : KeeperStep.WatchMigration,

            { State: VmState.Starting } => KeeperStep.GoLive,
            { State: VmState.Running } =>
                goal == VmGoal.ShutDown ? KeeperStep.PressPowerButton
                : !wantsOther ? KeeperStep.Supervise
                : goal == VmGoal.Migrate ? KeeperStep.BeginMigration : KeeperStep.BeginProtection,

            // A primary holds its packets until the record has dropped its secondary, which could otherwise take over with an older state.
            { State: VmState.Separating } => KeeperStep.EndProtection,
            _ when isAlone || wantsOther => KeeperStep.EndProtection,
            { State: VmState.Copying } => KeeperStep.WatchCopy,
            { State: VmState.Protected } => KeeperStep.WatchCheckpoints,
            _ => KeeperStep.Wait,
        };
    }

    /// <summary>The state after a step has failed. A lockstep that fails costs only the protection.</summary>
    public static VmState AfterFailure(KeeperStep step) => step switch
    {
        KeeperStep.BeginProtection or KeeperStep.WatchCopy or KeeperStep.WatchCheckpoints => VmState.Isolated,
        _ => VmState.Failed,
    };
}
