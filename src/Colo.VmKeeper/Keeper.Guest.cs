using System.Diagnostics;
using Colo.Contracts;

namespace Colo.VmKeeper;

// Polls the guest's agent. This runs beside the steps, because they must not wait for a guest.
internal sealed partial class Keeper
{
    private static readonly TimeSpan GuestPoll = TimeSpan.FromSeconds(2);

    /// <summary>Null until the first poll of the running guest.</summary>
    private IReadOnlyList<string>? addresses;
    private volatile bool isGuestHung;
    private volatile FreezeLease? freeze;
    private TaskCompletionSource freezeRequested = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private long orderedAt;

    /// <summary>The last time at which the agent has answered, or at which its silence proved nothing.</summary>
    private long guestExcusedAt = Stopwatch.GetTimestamp();

    private bool IsLive =>
        own is { IsSecondary: false, State: VmState.Running or VmState.Copying or VmState.Protected or VmState.Migrating };

    private bool HasRecentOrder => Stopwatch.GetElapsedTime(orderedAt) <= CallTimeout;

    private async Task WatchGuestAsync(CancellationToken stop)
    {
        using GuestAgent agent = new(directory.Qemu, reader.HandOverAsync);
        while (true)
        {
            await Volatile.Read(ref freezeRequested).Task.WaitAsync(GuestPoll, stop).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            stop.ThrowIfCancellationRequested();
            await FreezeIfRequestedAsync(agent, stop);
            bool isSilent = await IsAgentExpectedAsync(stop) && !await AnswersAsync(agent, stop) && qemu.PausedFor < GuestPoll
                && own.Message.Length == 0;
            lock (guard)
            {
                // A guest also falls silent while a disk stalls. Only a recent order says whether one does. A migration throttles it.
                TimeSpan limit = order.HangTimeout?.ToTimeSpan() ?? TimeSpan.Zero;
                if (!isSilent || limit == TimeSpan.Zero || !HasRecentOrder || own.State == VmState.Migrating)
                {
                    guestExcusedAt = Stopwatch.GetTimestamp();
                }
                else
                {
                    isGuestHung = Stopwatch.GetElapsedTime(guestExcusedAt) > limit;
                }
            }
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
            freezeRequested.TrySetResult();
        }

        if (received.EndsFreeze)
        {
            freeze!.End();
        }

        return freeze!.Report;
    }

    private async Task FreezeIfRequestedAsync(GuestAgent agent, CancellationToken stop)
    {
        Volatile.Write(ref freezeRequested, new(TaskCreationOptions.RunContinuationsAsynchronously));
        if (freeze is not { IsOver: false } lease)
        {
            return;
        }

        if (!await IsAgentExpectedAsync(stop))
        {
            lease.Fail(Machine.HardwareVersion == 1 ? "hardware version 1 has no guest agent" : "no guest agent runs");
            return;
        }

        // A slow freeze is no hang, so its time does not count.
        long start = Stopwatch.GetTimestamp();
        await lease.RunAsync(agent, stop);
        guestExcusedAt += Stopwatch.GetTimestamp() - start;
    }

    private async Task<bool> IsAgentExpectedAsync(CancellationToken stop)
    {
        // A routine command of the steps must not excuse the guest.
        for (long start = Stopwatch.GetTimestamp(); qemu.Monitor is { IsBusy: true } && Stopwatch.GetElapsedTime(start) < CallTimeout;)
        {
            await Task.Delay(BusyPause, stop);
        }

        if (Machine.HardwareVersion == 1 || !IsLive || qemu.Monitor is not { IsBusy: false } monitor)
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
        try
        {
            await ThawIfFrozenAsync(agent, stop);
            addresses = await agent.ReadAddressesAsync(stop);
            if (own.WasInLockstep || own.MigratedAt is not null)
            {
                // The guest has answered, whatever becomes of this.
                await Task.WhenAny(agent.CorrectClockAsync(stop));
            }

            return true;
        }
        catch (IOException e)
        {
            return e.InnerException is not TimeoutException;
        }
    }
}
