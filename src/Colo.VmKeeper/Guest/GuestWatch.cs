using System.Diagnostics;

namespace Colo.VmKeeper;

/// <summary>Polls the guest's agent. This runs beside the steps, because they must not wait for a guest.</summary>
internal sealed class GuestWatch(KeptVm vm, GuestReader reader, GuestClock clock)
{
    private static readonly TimeSpan GuestPoll = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan BusyPoll = TimeSpan.FromMilliseconds(50);
    private static readonly TimeSpan QmpTimeout = TimeSpan.FromSeconds(5);

    private readonly Lock guard = new();
    private readonly CpuTimes times = new(vm.Directory);
    private readonly HangDetector hang = new(TimeProvider.System);

    /// <summary>Null until the first poll of the running guest.</summary>
    private IReadOnlyList<string>? addresses;
    private long answeredBoot = -1;
    private volatile FreezeLease? freeze;
    private TaskCompletionSource agentNeeded = new(TaskCreationOptions.RunContinuationsAsynchronously);

    public GuestShutdown Shutdown { get; } = new(vm.Directory, TimeProvider.System);

    public bool IsHung => hang.IsHung;

    public bool HasAgentAnswered => Interlocked.Read(ref answeredBoot) == vm.Qemu.Resets;

    private bool IsLive =>
        vm.Own is { IsSecondary: false, State: VmState.Running or VmState.Copying or VmState.Protected or VmState.Migrating };

    public async Task RunAsync(CancellationToken stop)
    {
        using GuestAgent agent = new(vm.Directory.Qemu, reader.HandOverAsync) { Guest = vm.Machine.GuestOS };
        while (true)
        {
            await Volatile.Read(ref agentNeeded).Task.WaitAsync(GuestPoll, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            stop.ThrowIfCancellationRequested();
            await FreezeIfRequestedAsync(agent, stop);
            times.UpdateProcessors();
            bool isExpected = await IsAgentExpectedAsync(stop);
            bool answers = isExpected && await AnswersAsync(agent, stop);
            await Shutdown.AskAsync(answers ? agent : null, stop);
            if (answers)
            {
                await CorrectClockAsync(agent, stop);
            }
            else if (!isExpected || !await TryNoteSilenceAsync(agent, stop))
            {
                hang.Excuse();
            }
        }
    }

    /// <summary>Call this in each step while the guest should shut down.</summary>
    public async Task PressPowerButtonAsync(QmpClient monitor, CancellationToken token)
    {
        bool isFirst = !Shutdown.IsWanted;
        if (Shutdown.TakePress())
        {
            await monitor.RunAsync("system_powerdown", null, token);
        }

        _ = isFirst && Volatile.Read(ref agentNeeded).TrySetResult();
    }

    public void Describe(VmOrder received, VmReport report)
    {
        report.Freeze = received.FreezeId == 0 ? null : AcceptFreeze(received);
        (report.IsTerminating, report.ClockFault, report.HasAskedGuest) = (Shutdown.IsTerminating, clock.Fault, addresses is not null);
        report.Addresses.Add(addresses ?? []);
        if (IsLive && times.Processors is { } processors)
        {
            report.Processors = processors;
        }
    }

    /// <returns>False if the silence proves nothing.</returns>
    private async Task<bool> TryNoteSilenceAsync(GuestAgent agent, CancellationToken stop)
    {
        // A guest also falls silent while a disk stalls. Only a recent order says whether one does. A migration throttles it.
        TimeSpan limit = vm.Orders.Latest.Order.HangTimeout?.ToTimeSpan() ?? TimeSpan.Zero;
        if (!agent.IsSilent || limit == TimeSpan.Zero || !vm.Orders.IsRecent
            || vm.Own is { State: VmState.Migrating } or { Message.Length: > 0 } || vm.Qemu.PausedFor >= GuestPoll
            || !await IsAgentExpectedAsync(stop))
        {
            return false;
        }

        try
        {
            GuestCounters activity = await vm.Qemu.ReadActivityAsync(vm.Networks.CountSentPackets(), stop).WaitAsync(QmpTimeout, stop);
            hang.NoteSilence(vm.Qemu.Resets, activity, times.TakeWait(), agent.IsBlocked, limit);
            return true;
        }
        catch (Exception e) when (e is IOException or TimeoutException)
        {
            // The steps deal with a QEMU that fails.
            return false;
        }
    }

    private async Task CorrectClockAsync(GuestAgent agent, CancellationToken stop)
    {
        string before = clock.Fault;
        clock.NotePause(vm.Qemu.TakePauses());
        await Task.WhenAny(clock.CorrectAsync(agent, stop));
        if (clock.Fault.Length > 0 && before.Length == 0)
        {
            vm.Log.ClockFailed(clock.Fault);
        }
    }

    private FreezeReport AcceptFreeze(VmOrder received)
    {
        using Lock.Scope held = guard.EnterScope();
        if (freeze?.Id != received.FreezeId)
        {
            if (received.EndsFreeze)
            {
                return FreezeLease.Failed("its keeper has restarted, or another freeze has begun");
            }

            // An operator runs one freeze of a VM at a time, so the former one has been given up.
            freeze?.End();
            freeze = new(received.FreezeId);
            agentNeeded.TrySetResult();
        }

        if (received.EndsFreeze)
        {
            freeze!.End();
        }

        return freeze!.Report;
    }

    private async Task FreezeIfRequestedAsync(GuestAgent agent, CancellationToken stop)
    {
        Volatile.Write(ref agentNeeded, new(TaskCreationOptions.RunContinuationsAsynchronously));
        if (freeze is not { IsOver: false } lease)
        {
            return;
        }

        if (!await IsAgentExpectedAsync(stop))
        {
            lease.Fail(vm.Machine.Profile.HasGuestAgent ? "no guest agent runs" : "hardware version 1 has no guest agent");
            return;
        }

        await lease.RunAsync(agent, stop);
    }

    private async Task<bool> IsAgentExpectedAsync(CancellationToken stop)
    {
        // A routine command of the steps must not excuse the guest.
        for (long start = Stopwatch.GetTimestamp(); vm.Qemu.Monitor is { IsBusy: true } && Stopwatch.GetElapsedTime(start) < QmpTimeout;)
        {
            await Task.Delay(BusyPoll, stop);
        }

        if (!vm.Machine.Profile.HasGuestAgent || !(IsLive || Shutdown.IsWanted) || vm.Qemu.Monitor is not { IsBusy: false } monitor)
        {
            return false;
        }

        try
        {
            bool isStarted = await GuestAgent.IsStartedAsync(monitor, stop).WaitAsync(QmpTimeout, stop);
            addresses = isStarted ? addresses : [];
            return isStarted;
        }
        catch (Exception e) when (e is IOException or TimeoutException)
        {
            // The steps deal with a QEMU that fails.
            return false;
        }
    }

    /// <summary>No lease is in force here, because this loop runs them.</summary>
    private async Task ThawIfFrozenAsync(GuestAgent agent, CancellationToken stop)
    {
        try
        {
            if (await agent.IsFrozenAsync(stop))
            {
                vm.Log.Thawed(await agent.ThawAsync(stop));
            }
        }
        catch (QmpException)
        {
            // The guest's administrator has disabled these commands.
        }
    }

    private async Task<bool> AnswersAsync(GuestAgent agent, CancellationToken stop)
    {
        long boot = vm.Qemu.Resets;
        try
        {
            await ThawIfFrozenAsync(agent, stop);
            addresses = await agent.ReadAddressesAsync(stop);
        }
        catch (QmpException)
        {
            // A rejection is an answer too.
        }
        catch (IOException)
        {
            return false;
        }

        hang.NoteAnswer(boot);
        Interlocked.Exchange(ref answeredBoot, boot);
        return true;
    }
}
