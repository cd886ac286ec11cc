using System.Diagnostics;
using Colo.Contracts;

namespace Colo.VmKeeper;

// Polls the guest's agent. This runs beside the steps, because they must not wait for a guest.
internal sealed partial class Keeper
{
    private static readonly TimeSpan GuestPoll = TimeSpan.FromSeconds(2);

    private readonly HangDetector hang = new(TimeProvider.System);
    private readonly GuestClock clock = new(TimeProvider.System);
    private readonly GuestShutdown shutdown;

    /// <summary>Null until the first poll of the running guest.</summary>
    private IReadOnlyList<string>? addresses;
    private volatile FreezeLease? freeze;
    private TaskCompletionSource agentNeeded = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long orderedAt;

    private bool IsLive =>
        own is { IsSecondary: false, State: VmState.Running or VmState.Copying or VmState.Protected or VmState.Migrating };

    private bool HasRecentOrder => Stopwatch.GetElapsedTime(orderedAt) <= CallTimeout;

    private async Task WatchGuestAsync(CancellationToken stop)
    {
        using GuestAgent agent = new(directory.Qemu, reader.HandOverAsync);
        CpuWaits waits = new(directory);
        while (true)
        {
            await Volatile.Read(ref agentNeeded).Task.WaitAsync(GuestPoll, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            stop.ThrowIfCancellationRequested();
            await FreezeIfRequestedAsync(agent, stop);
            bool isExpected = await IsAgentExpectedAsync(stop);
            bool answers = isExpected && await AnswersAsync(agent, stop);
            await shutdown.AskAsync(answers ? agent : null, stop);
            if (answers)
            {
                await CorrectClockAsync(agent, stop);
            }
            else if (!isExpected || !await TryNoteSilenceAsync(agent, waits, stop))
            {
                hang.Excuse();
            }
        }
    }

    /// <returns>False if the silence proves nothing.</returns>
    private async Task<bool> TryNoteSilenceAsync(GuestAgent agent, CpuWaits waits, CancellationToken stop)
    {
        // A guest also falls silent while a disk stalls. Only a recent order says whether one does. A migration throttles it.
        TimeSpan limit = order.HangTimeout?.ToTimeSpan() ?? TimeSpan.Zero;
        if (!agent.IsSilent || limit == TimeSpan.Zero || !HasRecentOrder || own is { State: VmState.Migrating } or { Message.Length: > 0 }
            || qemu.PausedFor >= GuestPoll || !await IsAgentExpectedAsync(stop))
        {
            return false;
        }

        try
        {
            GuestCounters activity = await qemu.ReadActivityAsync(Networks.CountSentPackets(), stop).WaitAsync(CallTimeout, stop);
            hang.NoteSilence(qemu.Resets, activity, waits.Take(), agent.IsBlocked, limit);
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
        clock.NotePause(qemu.TakePauses());
        await Task.WhenAny(clock.CorrectAsync(agent, stop));
        if (clock.Fault.Length > 0 && before.Length == 0)
        {
            log.ClockFailed(clock.Fault);
        }
    }

    /// <summary>The caller holds the lock.</summary>
    private FreezeReport AcceptFreeze(VmOrder received)
    {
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
            lease.Fail(Machine.HardwareVersion == 1 ? "hardware version 1 has no guest agent" : "no guest agent runs");
            return;
        }

        await lease.RunAsync(agent, stop);
    }

    private async Task<bool> IsAgentExpectedAsync(CancellationToken stop)
    {
        // A routine command of the steps must not excuse the guest.
        for (long start = Stopwatch.GetTimestamp(); qemu.Monitor is { IsBusy: true } && Stopwatch.GetElapsedTime(start) < CallTimeout;)
        {
            await Task.Delay(BusyPause, stop);
        }

        if (Machine.HardwareVersion == 1 || !(IsLive || shutdown.IsWanted) || qemu.Monitor is not { IsBusy: false } monitor)
        {
            return false;
        }

        try
        {
            bool isStarted = await GuestAgent.IsStartedAsync(monitor, stop).WaitAsync(CallTimeout, stop);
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
                log.Thawed(await agent.ThawAsync(stop));
            }
        }
        catch (QmpException)
        {
            // The guest's administrator has disabled these commands.
        }
    }

    private async Task<bool> AnswersAsync(GuestAgent agent, CancellationToken stop)
    {
        long boot = qemu.Resets;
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
        return true;
    }
}
