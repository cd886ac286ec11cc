using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>Decides when and how the guest is asked to shut down, after an order or after SIGTERM to QEMU's container.</summary>
internal sealed class GuestShutdown(VmDirectory directory, TimeProvider time)
{
    /// <summary>The operator kills a pod with the shortest grace period, 2 s. That SIGTERM must have no effect.</summary>
    public static readonly TimeSpan KillWait = TimeSpan.FromSeconds(3);

    /// <summary>A control plane that still sends orders gets this time to decide on a lockstep or a migration.</summary>
    public static readonly TimeSpan ControlPlaneWait = TimeSpan.FromSeconds(10);

    /// <summary>The agent comes first, because a desktop may ignore the button. But an agent may accept, and do nothing.</summary>
    public static readonly TimeSpan AgentWait = TimeSpan.FromSeconds(5);

    /// <summary>A guest that still boots misses a press, and some systems take a quick second one as a cancellation.</summary>
    public static readonly TimeSpan PressGap = TimeSpan.FromSeconds(15);

    private readonly Lock guard = new();
    private long? signalledAt;
    private (long First, long Latest)? wanted;
    private long? pressedAt;
    private bool hasAskedAgent;
    private bool lacksAgent;

    public bool IsTerminating => Paths.Exists(directory.TerminationMark);

    /// <summary>True while the steps call <see cref="TakePress"/>.</summary>
    public bool IsWanted
    {
        get
        {
            lock (guard)
            {
                return wanted is { } calls && time.GetElapsedTime(calls.Latest) < AgentWait;
            }
        }
    }

    /// <summary>After SIGTERM, a primary needs no order. A secondary or a target never acts, because the guest runs elsewhere.</summary>
    /// <param name="ordered">The step that follows from the last order.</param>
    public KeeperStep Next(KeeperState own, KeeperStep ordered, bool hasRecentOrder)
    {
        if (own.IsSecondary || own.IsTarget || ordered is KeeperStep.GiveUp or KeeperStep.EndProtection || !IsTerminating)
        {
            return ordered;
        }

        TimeSpan waited = time.GetElapsedTime(signalledAt ??= time.GetTimestamp());
        return waited < (hasRecentOrder && own.State != VmState.Running ? ControlPlaneWait : KillWait) ? ordered : own.State switch
        {
            VmState.Running or VmState.Copying or VmState.Protected or VmState.Isolated => KeeperStep.PressPowerButton,
            VmState.Migrating => KeeperStep.EndMigration,
            _ => ordered,
        };
    }

    /// <summary>Call this in each step while the guest should shut down.</summary>
    /// <returns>True if the caller must press the power button now.</returns>
    public bool TakePress()
    {
        lock (guard)
        {
            long now = time.GetTimestamp();
            wanted = (wanted?.First ?? now, now);
            bool isDue = pressedAt is { } last
                ? time.GetElapsedTime(last) >= PressGap
                : lacksAgent || time.GetElapsedTime(wanted.Value.First) >= AgentWait;
            pressedAt = isDue ? now : pressedAt;
            return isDue;
        }
    }

    /// <summary>Call this after each poll of the agent.</summary>
    /// <param name="agent">Null unless it has answered.</param>
    public async Task AskAsync(GuestAgent? agent, CancellationToken token)
    {
        if (!IsWanted || hasAskedAgent)
        {
            return;
        }

        try
        {
            (hasAskedAgent, lacksAgent) = (agent is not null, agent is null);
            await (agent?.ShutDownAsync(token) ?? Task.CompletedTask);
        }
        catch (IOException e)
        {
            // An agent that has ended with its guest does not answer.
            lacksAgent = e is QmpException;
        }
    }
}
