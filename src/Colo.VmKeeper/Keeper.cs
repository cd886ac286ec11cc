using System.Diagnostics;
using System.Net.Sockets;
using System.Text.Json;
using Colo.Contracts;
using Colo.Linux;
using Microsoft.Extensions.Logging;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.VmKeeper;

/// <summary>Supervises one QEMU. This file has the main loop and the orders. Keeper.Steps.cs has the steps.</summary>
internal sealed partial class Keeper
{
    /// <summary>Longest wait of a caller for news. The control plane counts a longer silence as a failure.</summary>
    private static readonly TimeSpan HoldTime = TimeSpan.FromMilliseconds(250);
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(5);

    /// <summary>Time between two steps while QEMU works on a change, and otherwise.</summary>
    private static readonly TimeSpan BusyPause = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan IdlePause = TimeSpan.FromMilliseconds(500);

    /// <summary>QEMU chooses the texts of its errors, and a report must fit into one message.</summary>
    private const int MaxMessageLength = VolumeStatus.MaxTextLength;

    private readonly KeeperOptions options;
    private readonly VmDirectory directory;
    private readonly QemuProcess qemu;
    private readonly MemoryChannel memory;
    private readonly GuestReader reader;
    private readonly ILogger log;
    private readonly Lock guard = new();
    private KeeperState own;
    private VmOrder order = new();

    /// <summary>Cancelled when the goal changes, because a step may wait for a QEMU that hangs on a dead peer. Never disposed.</summary>
    private CancellationTokenSource sameGoal = new();

    /// <summary>Starts with the time, so that a restarted keeper repeats no version.</summary>
    private long version = DateTimeOffset.UtcNow.Ticks / TimeSpan.TicksPerMicrosecond;
    private TaskCompletionSource changed = new(TaskCreationOptions.RunContinuationsAsynchronously);

    private Keeper(KeeperOptions options, VmDirectory directory, QemuProcess qemu, MemoryChannel memory, ILogger log)
    {
        (this.options, this.directory, this.qemu, this.memory, this.log) = (options, directory, qemu, memory, log);
        reader = new(options, directory, log);
        shutdown = new(directory, TimeProvider.System);
        own = Paths.Exists(StateFile) ? VolumeDocument.FromJson<KeeperState>(File.ReadAllText(StateFile)) : new();
    }

    private string StateFile => directory.KeeperState;

    public static async Task RunAsync(KeeperOptions options, ILogger log, CancellationToken stop)
    {
        VmDirectory directory = new(options.SocketDirectory, options.VmUid, options.Token);
        Directories.Create(directory.Qemu);

        // The kubelet creates the directory with mode 0755.
        PrivateDirectory.Close(directory.Root);
        using QemuProcess qemu = new(options, directory);
        using MemoryChannel memory = new(directory);
        Keeper keeper = new(options, directory, qemu, memory, log);
        using Socket orders = Listen(directory.KeeperSocket);
        using Socket errors = Listen(Path.Combine(directory.Root, VmDirectory.DiskErrorSocketName));
        try
        {
            AccessServer access = new(directory, AccessServer.SshOf(keeper.Machine));
            await await Task.WhenAny(
                keeper.ServeAsync(orders, stop), keeper.reader.RunAsync(keeper.Networks.NeedsDhcpServer, stop), keeper.StepAsync(stop),
                keeper.WatchGuestAsync(stop), keeper.WatchDisksAsync(errors, stop), access.RunAsync(stop));
        }
        catch (OperationCanceledException) when (stop.IsCancellationRequested)
        {
            // QEMU continues. The next keeper finds it.
        }
    }

    public static Socket Listen(string path, SocketType type = SocketType.Stream)
    {
        File.Delete(path);
        Socket listener = new(AddressFamily.Unix, type, ProtocolType.Unspecified);
        listener.Bind(new UnixDomainSocketEndPoint(path));
        listener.Listen();
        return listener;
    }

    private async Task StepAsync(CancellationToken stop)
    {
        while (true)
        {
            (VmOrder current, CancellationToken goalToken) = (order, default);
            lock (guard)
            {
                (current, goalToken) = (order, sameGoal.Token);
            }

            using CancellationTokenSource either = CancellationTokenSource.CreateLinkedTokenSource(goalToken, stop);
            (VmState, string?) before = (own.State, own.MigrationFault);
            KeeperStep step = shutdown.Next(own, KeeperPolicy.Next(own, current.Goal, current.Secondary?.Token ?? 0), HasRecentOrder);
            try
            {
                await RunStepAsync(step, current, either.Token);
            }
            catch (OperationCanceledException) when (either.IsCancellationRequested)
            {
                stop.ThrowIfCancellationRequested();
                continue;
            }
            catch (Exception e) when (e is IOException or SocketException or JsonException or UnauthorizedAccessException)
            {
                log.StepFailed(step, Printable.Of(e.Message, MaxMessageLength));
                await FailAsync(step, e.Message);
            }

            if ((own.State, own.MigrationFault) == before)
            {
                TimeSpan pause = own.State is VmState.Copying or VmState.Listening or VmState.Migrating ? BusyPause : IdlePause;
                await qemu.News.WaitAsync(pause, either.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                stop.ThrowIfCancellationRequested();
            }
        }
    }

    private async Task FailAsync(KeeperStep step, string reason)
    {
        if (qemu.HasEnded)
        {
            Enter(qemu.HasPoweredOff ? VmState.PoweredOff : VmState.Failed, await qemu.DescribeEndAsync());
            return;
        }

        if (step is KeeperStep.BeginMigration or KeeperStep.WatchMigration && own.State == VmState.Migrating)
        {
            // The next step cancels the copy. The guest stays on its networks.
            Enter(own.State, change: state => state with { MigrationFault = Printable.Of(reason, MaxMessageLength) });
            return;
        }

        await DisconnectAndEnterAsync(KeeperPolicy.AfterFailure(step), reason);
    }

    private async Task DisconnectAndEnterAsync(VmState state, string reason)
    {
        // The other VM may take over. This one must then not answer ARP, which the lockstep does not hold, with the same address.
        if (own is { IsSecondary: false, State: not (VmState.Idle or VmState.Copying) })
        {
            isConnected = false;
            await Task.WhenAny(Networks.DisconnectAsync());
        }

        Enter(state, reason);
    }

    /// <summary>Ends the checkpoints before QEMU sees a disk error. See <see cref="VmDirectory.DiskErrorSocketName"/>.</summary>
    private async Task WatchDisksAsync(Socket listener, CancellationToken stop)
    {
        while (true)
        {
            using Socket agent = await listener.AcceptAsync(stop);
            if (qemu.Monitor is { } monitor && own.State != VmState.Running)
            {
                qemu.NoteDiskError();
                await Task.WhenAny(new Lockstep(monitor, Machine, directory).CutConnectionsAsync(stop));
            }
        }
    }

    private async Task ServeAsync(Socket listener, CancellationToken stop)
    {
        while (true)
        {
            // Outside this pod, only the agent reaches the directory. Each call has a timeout, so the number of calls is small.
            _ = AnswerAsync(await listener.AcceptAsync(stop), stop);
        }
    }

    private async Task AnswerAsync(Socket connection, CancellationToken stop)
    {
        using Socket socket = connection;
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(stop);
        limit.CancelAfter(CallTimeout);
        try
        {
            VmOrder received = await KeeperMessage.ReceiveAsync(socket, VmOrder.Parser, limit.Token);
            if (received.VmUid == options.VmUid && received.Token == options.Token)
            {
                await Accept(received).WaitAsync(HoldTime, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
                VmReport report = Report(received);
                report.Seed = received.WantsSeed ? new SeedDisk(directory).Load() : report.Seed;
                await KeeperMessage.SendAsync(socket, report, limit.Token);
            }
        }
        catch (Exception e) when (e is IOException or SocketException or OperationCanceledException)
        {
            // The caller repeats its order.
        }
    }

    /// <returns>Completes when the report differs from the one that the caller has seen.</returns>
    private Task Accept(VmOrder received)
    {
        lock (guard)
        {
            if (received.Goal != VmGoal.Unspecified && TryRaiseRevision(received.Revision))
            {
                if (received.Goal != order.Goal || received.Secondary?.Token != order.Secondary?.Token)
                {
                    log.NewGoal(received.Goal, received.Revision);
                    _ = sameGoal.CancelAsync();
                    sameGoal = new();
                }

                (order, orderedAt) = (received, Stopwatch.GetTimestamp());
            }

            return received.SeenVersion == version ? changed.Task : Task.CompletedTask;
        }
    }

    /// <summary>False if the order is outdated, or if a restarted keeper would not know that.</summary>
    private bool TryRaiseRevision(long revision)
    {
        try
        {
            if (revision > own.Revision)
            {
                Store(own with { Revision = revision });
            }

            return revision == own.Revision;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private VmReport Report(VmOrder received)
    {
        lock (guard)
        {
            return new()
            {
                Version = version,
                State = own.State,
                Message = own.Message,
                Qemu = qemu.Build,
                Processor = qemu.Processor,
                KvmFault = own.KvmFault ?? "",
                MachineType = qemu.MachineType,
                Migration = DescribeMigration(),
                Freeze = received.FreezeId == 0 ? null : AcceptFreeze(received),
                IsTerminating = shutdown.IsTerminating,
                ClockFault = clock.Fault,
                HasAskedGuest = addresses is not null,
                Addresses = { addresses ?? [] },
                Endpoint = own.State == VmState.Listening ? VmEndpoint.Parser.ParseFrom(own.Endpoint) : null,
                SecondaryToken = own.SecondaryToken,
                Revision = own.Revision,
                Checkpoints = qemu.Checkpoints,
                LastPause = qemu.LastPause is { } pause ? Wire.Duration.FromTimeSpan(pause) : null,
            };
        }
    }

    private void Enter(VmState state, string message = "", Func<KeeperState, KeeperState>? change = null)
    {
        message = Printable.Of(message, MaxMessageLength);
        lock (guard)
        {
            KeeperState next = (change?.Invoke(own) ?? own) with { State = state, Message = message };
            if (next == own)
            {
                return;
            }

            Store(next);
            version++;
            changed.SetResult();
            changed = new(TaskCreationOptions.RunContinuationsAsynchronously);
            progressAt = Stopwatch.GetTimestamp();
        }

        log.Entered(state, message);
    }

    /// <summary>The file needs no sync, because QEMU does not survive the machine either.</summary>
    private void Store(KeeperState next)
    {
        PrivateFile.Replace(StateFile, VolumeDocument.ToJson(next));
        own = next;
    }
}
