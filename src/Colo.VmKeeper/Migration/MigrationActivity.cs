using Google.Protobuf;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.VmKeeper;

/// <summary>The steps of a live migration. None of them resumes a guest before its disks reject the other instance.</summary>
internal sealed class MigrationActivity(KeptVm vm, RunningActivity running, MemoryChannel memory, GuestClock clock)
{
    private static readonly TimeSpan ResumeGrace = TimeSpan.FromMilliseconds(100);

    private readonly Convergence convergence = new();
    private readonly Progress copied = new(vm.Stored);
    private volatile MigrationReport progress = new();
    private bool hasHandedOver;

    public Task RunAsync(KeeperStep step, QmpClient monitor, VmOrder order, CancellationToken token) => step switch
    {
        KeeperStep.AwaitSource => AwaitSourceAsync(new(monitor, vm.Directory), order, token),
        KeeperStep.ReceiveMemory => ReceiveMemoryAsync(new(monitor, vm.Directory), order, token),
        KeeperStep.AwaitHandOver => AwaitHandOverAsync(monitor, token),
        KeeperStep.ResumeOnTarget => TakeDisksAsync(monitor, token),
        KeeperStep.HandOver when !hasHandedOver => HandOverAsync(token),
        KeeperStep.BeginMigration => BeginMigrationAsync(new(monitor, vm.Directory), order, token),
        KeeperStep.WatchMigration => WatchMigrationAsync(new(monitor, vm.Directory), order, token),
        KeeperStep.EndMigration => EndMigrationAsync(new(monitor, vm.Directory), token),
        _ => Task.CompletedTask,
    };

    public MigrationReport Describe(KeeperState own) => own switch
    {
        { State: VmState.Migrated } or { HandsOver: true } => new(progress)
        {
            HasDecided = own.HandsOver,
            LastPass = Wire.Duration.FromTimeSpan(own.MigrationPause?.Value ?? TimeSpan.Zero),
            Waiting = Wire.Duration.FromTimeSpan(WaitedSince(own.MigratedAt)),
        },
        { MigrationFault: { } fault } => new() { Fault = fault },
        { State: VmState.Migrating } => progress,
        _ => new() { Waiting = Wire.Duration.FromTimeSpan(own.MigrationPause?.Value ?? TimeSpan.Zero) },
    };

    private async Task AwaitSourceAsync(MigrationCommands migration, VmOrder order, CancellationToken token)
    {
        await Task.WhenAll(vm.Networks.AttachAsync(token), vm.Disks.WarmUpAsync(token));
        VmEndpoint endpoint = await migration.ListenAsync(vm.Options.Address, order, token);
        memory.Listen(endpoint);
        vm.Stored.Enter(VmState.Listening, change: state => state with { Endpoint = endpoint.ToByteArray() });
    }

    private async Task ReceiveMemoryAsync(MigrationCommands migration, VmOrder order, CancellationToken token)
    {
        await memory.TryReceiveAsync(migration.Monitor, token);
        if (await migration.HasArrivedAsync(token))
        {
            vm.Stored.Enter(VmState.Migrated, change: state => state with { Endpoint = null, MigratedAt = DateTimeOffset.UtcNow });
        }
        else if (order.Goal is VmGoal.Run or VmGoal.ShutDown)
        {
            throw new IOException("it was ended before it had started");
        }
    }

    /// <summary>The arrival of the memory is not enough, because QEMU resumes a source that has missed the end of the copy.</summary>
    private async Task AwaitHandOverAsync(QmpClient monitor, CancellationToken token)
    {
        // The order that follows the handover would interrupt this step, and repeating it would prolong the pause.
        using CancellationTokenSource grace = new();
        await using CancellationTokenRegistration delayed = token.Register(() => grace.CancelAfter(ResumeGrace));
        await (await vm.Disks.HaveArrivedAsync(grace.Token) ? ResumeAsync(monitor, grace.Token) : Task.CompletedTask);
    }

    /// <summary>The record has followed the source's decision, and the source may be gone before it has reached each disk.</summary>
    private async Task TakeDisksAsync(QmpClient monitor, CancellationToken token)
    {
        await vm.Disks.HandOverAsync(vm.Options.Token, token);
        await ResumeAsync(monitor, token);
    }

    private async Task HandOverAsync(CancellationToken token)
    {
        await vm.Disks.HandOverAsync(vm.Own.SecondaryToken, token);
        hasHandedOver = true;
    }

    private async Task ResumeAsync(QmpClient monitor, CancellationToken token)
    {
        await vm.Firmware.AttachFlashAsync(monitor, token);
        string problem = await running.ConnectAndRunAsync(monitor, token);
        Duration pause = new(WaitedSince(vm.Own.MigratedAt));
        vm.Stored.Enter(VmState.Running, problem, state => state with { IsTarget = false, MigrationPause = pause });

        // Only the source knows the length of the last pass.
        clock.NotePause(pause.Value + GuestClock.Tolerance);
    }

    private async Task BeginMigrationAsync(MigrationCommands migration, VmOrder order, CancellationToken token)
    {
        // A VM that has just left a lockstep is not connected yet.
        await running.SuperviseAsync(migration.Monitor, token);
        if (order.Secondary.Address.Length > 0)
        {
            progress = new();
            vm.Qemu.ForgetLockstep();
            vm.Stored.Enter(VmState.Migrating, change: own => own with { SecondaryToken = order.Secondary.Token, MigrationFault = null });
            await vm.Firmware.WatchFlashAsync(migration.Monitor, token);
            await migration.BeginAsync(order, token);
        }
    }

    private async Task WatchMigrationAsync(MigrationCommands migration, VmOrder order, CancellationToken token)
    {
        QmpValue state;
        try
        {
            // Ordinary commands wait while QEMU sends its last pass to a dead node.
            state = await migration.AdvanceAsync(order, vm.Firmware, token).WaitAsync(Progress.CopyTimeout, token);
        }
        catch (TimeoutException e)
        {
            throw new IOException(Progress.CopyStall, e);
        }

        progress = MigrationCommands.ProgressOf(state);
        if (state["status"].OptionalText == "completed")
        {
            Duration lastPass = new(MigrationCommands.TimeIn(state, "downtime"));
            vm.Stored.Enter(
                VmState.Migrated,
                change: next => next with { HandsOver = true, MigratedAt = DateTimeOffset.UtcNow, MigrationPause = lastPass });
            return;
        }

        copied.RequireCopied(state["ram"]["transferred"].OptionalNumber ?? 0);
        if (vm.Qemu.HasDiskError)
        {
            throw new IOException("a request to a disk has failed");
        }

        if (convergence.IsHopeless(state))
        {
            throw new IOException($"the copy of the memory does not catch up. {DescribeRate()}. "
                + $"Raise spec.migration.maxPause{(order.MaxBytesPerSecond > 0 ? " or maxBytesPerSecond" : "")}");
        }

        if (order.CopyTimeout?.ToTimeSpan() is { } limit && MigrationCommands.TimeIn(state, "total-time") > limit)
        {
            throw new IOException(DescribeTimeout(limit));
        }
    }

    private async Task EndMigrationAsync(MigrationCommands migration, CancellationToken token)
    {
        if (await migration.CancelAsync(token))
        {
            await vm.Disks.DropTargetAsync(vm.Own.SecondaryToken, token);
        }

        vm.Stored.Enter(VmState.Running, change: state => state with { HandsOver = false });
    }

    private string DescribeTimeout(TimeSpan limit) => $"the memory was not copied within {new Duration(limit)}. {DescribeRate()}. "
        + "Raise spec.migration.timeout, maxPause or maxBytesPerSecond";

    private string DescribeRate() => progress.ThrottlePercent > 0
        ? $"The guest changes it faster than the link carries {Rate(progress.BytesPerSecond)}, "
            + $"although it was throttled by {progress.ThrottlePercent} %"
        : $"The link carries {Rate(progress.BytesPerSecond)}";

    private static string Rate(long bytesPerSecond) => $"{new ByteQuantity(Math.Max(0, bytesPerSecond)).ToDisplayString()}/s";

    private static TimeSpan WaitedSince(DateTimeOffset? start) =>
        DateTimeOffset.UtcNow - start is { Ticks: > 0 } waited ? waited : TimeSpan.Zero;
}
