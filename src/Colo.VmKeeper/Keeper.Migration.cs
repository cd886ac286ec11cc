using Colo.Contracts;
using Google.Protobuf;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.VmKeeper;

// The steps of a live migration. None of them resumes a guest before its disks reject the other instance.
internal sealed partial class Keeper
{
    private readonly Convergence convergence = new();
    private volatile MigrationReport progress = new();

    private async Task AwaitSourceAsync(Migration migration, VmOrder current, CancellationToken token)
    {
        VmEndpoint endpoint = await migration.ListenAsync(options.Address, current, token);
        memory.Listen(endpoint);
        Enter(VmState.Listening, change: state => state with { Endpoint = endpoint.ToByteArray() });
    }

    private async Task ReceiveMemoryAsync(Migration migration, CancellationToken token)
    {
        await memory.TryReceiveAsync(migration.Monitor, token);
        if (await migration.HasArrivedAsync(token))
        {
            Enter(VmState.Migrated, change: state => state with { Endpoint = null, MigratedAt = DateTimeOffset.UtcNow });
        }
    }

    private async Task ResumeOnTargetAsync(QmpClient monitor, CancellationToken token)
    {
        await Disks.HandOverAsync(token);
        string problem = await ConnectAndRunAsync(monitor, token);
        Enter(VmState.Running, problem, state => state with { IsTarget = false, MigrationPause = new(WaitedSince(state.MigratedAt)) });
    }

    private async Task BeginMigrationAsync(Migration migration, VmOrder current, CancellationToken token)
    {
        // A VM that has just left a lockstep is not connected yet.
        await SuperviseAsync(migration.Monitor, token);
        if (current.Secondary.Address.Length > 0)
        {
            progress = new();
            qemu.ForgetLockstep();
            Enter(VmState.Migrating, change: state => state with { SecondaryToken = current.Secondary.Token, MigrationFault = null });
            await migration.BeginAsync(current, token);
        }
    }

    private async Task WatchMigrationAsync(Migration migration, VmOrder current, CancellationToken token)
    {
        QmpValue state;
        try
        {
            // Ordinary commands wait while QEMU sends its last pass to a dead node.
            state = await migration.AdvanceAsync(current, HasRecentOrder && !current.IsStale, token).WaitAsync(CopyStallTimeout, token);
        }
        catch (TimeoutException e)
        {
            throw new IOException(CopyStall, e);
        }

        progress = Migration.ProgressOf(state);
        if (state["status"].OptionalText == "completed")
        {
            Duration lastPass = new(Migration.TimeIn(state, "downtime"));
            Enter(VmState.Migrated, change: next => next with { MigratedAt = DateTimeOffset.UtcNow, MigrationPause = lastPass });
            return;
        }

        RequireProgress(state["ram"]["transferred"].OptionalNumber ?? 0);
        if (qemu.HasDiskError)
        {
            throw new IOException("a request to a disk has failed");
        }

        if (convergence.IsHopeless(state))
        {
            throw new IOException($"the copy of the memory does not catch up. {DescribeRate()}. "
                + $"Raise spec.migration.maxPause{(current.MaxBytesPerSecond > 0 ? " or maxBytesPerSecond" : "")}");
        }

        if (current.CopyTimeout?.ToTimeSpan() is { } limit && Migration.TimeIn(state, "total-time") > limit)
        {
            throw new IOException(DescribeTimeout(limit));
        }
    }

    private async Task EndMigrationAsync(Migration migration, CancellationToken token)
    {
        if (await migration.CancelAsync(token))
        {
            await Disks.DropTargetAsync(own.SecondaryToken, token);
        }

        Enter(VmState.Running);
    }

    private string DescribeTimeout(TimeSpan limit) => $"the memory was not copied within {new Duration(limit)}. {DescribeRate()}. "
        + "Raise spec.migration.timeout, maxPause or maxBytesPerSecond";

    private string DescribeRate() => progress.ThrottlePercent > 0
        ? $"The guest changes it faster than the link carries {Rate(progress.BytesPerSecond)}, "
            + $"although it was throttled by {progress.ThrottlePercent} %"
        : $"The link carries {Rate(progress.BytesPerSecond)}";

    private MigrationReport DescribeMigration() => own switch
    {
        { State: VmState.Migrated } => new(progress)
        {
            LastPass = Wire.Duration.FromTimeSpan(own.MigrationPause?.Value ?? TimeSpan.Zero),
            Waiting = Wire.Duration.FromTimeSpan(WaitedSince(own.MigratedAt)),
        },
        { MigrationFault: { } fault } => new() { Fault = fault },
        { State: VmState.Migrating } => progress,
        _ => new() { Waiting = Wire.Duration.FromTimeSpan(own.MigrationPause?.Value ?? TimeSpan.Zero) },
    };

    private static string Rate(long bytesPerSecond) => $"{new ByteQuantity(Math.Max(0, bytesPerSecond)).ToDisplayString()}/s";

    private static TimeSpan WaitedSince(DateTimeOffset? start) =>
        DateTimeOffset.UtcNow - start is { Ticks: > 0 } waited ? waited : TimeSpan.Zero;
}
