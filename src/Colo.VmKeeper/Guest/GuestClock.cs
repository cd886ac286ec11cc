namespace Colo.VmKeeper;

/// <summary>
/// The guest's clock stands still while QEMU pauses it, as in a checkpoint or a migration. This returns that time to it. Any other
/// difference from the node's clock is left to the guest, whose time service may know better.
/// </summary>
internal sealed class GuestClock(TimeProvider time)
{
    /// <summary>Smaller errors are left to the guest's own time service.</summary>
    public static readonly TimeSpan Tolerance = TimeSpan.FromSeconds(1);

    /// <summary>A correction starts a program in the guest, and a busy guest in lockstep falls behind again at once.</summary>
    private static readonly TimeSpan StepGap = TimeSpan.FromSeconds(10);

    private long owedTicks;
    private long? steppedAt;
    private bool hasSetHardwareClock;

    /// <summary>Why the last correction has failed. Empty once none is needed.</summary>
    public string Fault { get; private set; } = "";

    /// <summary>Any thread may call this.</summary>
    public void NotePause(TimeSpan pause) => Interlocked.Add(ref owedTicks, pause.Ticks);

    /// <exception cref="IOException">The agent does not answer.</exception>
    public async Task CorrectAsync(GuestAgent agent, CancellationToken token)
    {
        TimeSpan owed = new(Interlocked.Read(ref owedTicks));
        if (owed < Tolerance || (steppedAt is { } last && time.GetElapsedTime(last) < StepGap))
        {
            return;
        }

        TimeSpan? lag = null;
        try
        {
            lag = await LagAsync(agent, token);
            if (lag >= Tolerance)
            {
                steppedAt = time.GetTimestamp();
                await StepAsync(agent, lag.Value, owed, token);
            }
        }
        catch (QmpException e)
        {
            // Some agents set the clock, and then fail for lack of hwclock.
            if (lag is not { } before || await LagAsync(agent, token) > before - (Tolerance / 2))
            {
                (Fault, steppedAt) = (e.Message, time.GetTimestamp());
                return;
            }
        }

        // A lag below the tolerance stays owed, because further pauses add to it.
        Fault = "";
        NotePause((lag is { Ticks: > 0 } rest && rest < Tolerance ? rest : TimeSpan.Zero) - owed);
    }

    private async Task StepAsync(GuestAgent agent, TimeSpan lag, TimeSpan owed, CancellationToken token)
    {
        // QEMU's events understate a pause, but not by this much.
        if (lag > (2 * owed) + Tolerance)
        {
            await agent.SetTimeAsync(time.GetUtcNow() - lag + owed, token);
            hasSetHardwareClock = false;
            return;
        }

        // Without a time, the agent reads the hardware clock, which never stands still. With one it also writes that clock, and spins
        // for up to a second. The first correction needs that, because the guest may expect local time there.
        if (hasSetHardwareClock)
        {
            await Task.WhenAny(agent.SetTimeAsync(null, token));
        }

        if (!hasSetHardwareClock || await LagAsync(agent, token) >= Tolerance)
        {
            await agent.SetTimeAsync(time.GetUtcNow(), token);
            hasSetHardwareClock = true;
        }
    }

    private async Task<TimeSpan> LagAsync(GuestAgent agent, CancellationToken token) => time.GetUtcNow() - await agent.ReadTimeAsync(token);
}
