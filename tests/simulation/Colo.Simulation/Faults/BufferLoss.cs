using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>
/// Draws a schedule for checkpoint buffers in a pool. They lose unflushed writes shortly before or during a failover to the last
/// checkpoint. That failover must serve the exact checkpoint, or be refused.
/// </summary>
internal static class BufferLoss
{
    /// <summary>The coverage event at which a secondary has stored that it becomes the primary.</summary>
    public const string PromotionStored = "case:a promotion is stored";

    /// <summary>The faults that no other schedule has.</summary>
    public static readonly FaultKind[] OwnKinds = [FaultKind.BufferWritebackFails, FaultKind.RemountedAfterStop];

    /// <summary>The time after which all faults are ended.</summary>
    public static readonly TimeSpan Period = TimeSpan.FromSeconds(25);

    /// <summary>Contains BufferWritebackFails twice, so that half of the seeds draw it.</summary>
    private static readonly FaultKind[] Losses = [.. OwnKinds, FaultKind.BufferWritebackFails, FaultKind.PoolRemounted];

    /// <summary>After these, the buffers are opened again.</summary>
    private static readonly FaultKind[] Reopens =
        [FaultKind.AgentKilled, FaultKind.AgentRestarted, FaultKind.RemountedAfterStop, FaultKind.PoolRemounted, FaultKind.GrowthAsked];

    /// <summary>With ControlCutOff and FailoverAsked, the primary keeps writing until the promotion.</summary>
    private static readonly FaultKind[] Failovers =
        [FaultKind.PowerLost, FaultKind.AgentKilled, FaultKind.ControlCutOff, FaultKind.FailoverAsked];

    private static readonly string[] Triggers = [SingleLoss.TermRises, PromotionStored, "state:secondary Running->Failover"];

    public static IReadOnlyList<Fault> Of(long seed)
    {
        Dice dice = Dice.For(seed, "buffer loss");
        IReadOnlyList<string> nodes = Profile.Of(seed).Nodes;
        (string primary, string secondary) = (nodes[0], nodes[1]);
        TimeSpan at = dice.Between(TimeSpan.FromSeconds(7), TimeSpan.FromSeconds(12));
        Fault loss = new(2, dice.Pick(Losses), secondary, at + UpTo(3000) - UpTo(1000), UpTo(3000), 1.0);
        loss = dice.Chance(0.5) ? loss : loss with { After = dice.Pick(Triggers), At = UpTo(dice.Pick([0, 1, 100])) };
        List<Fault> faults = [new(1, dice.Pick(Failovers), primary, at, Period, 1.0), loss];
        for (int left = dice.Below(3); left > 0; left--)
        {
            Add(loss with { Kind = dice.Pick(Reopens), At = loss.At + UpTo(dice.Pick([1, 100, 2000])), Lasts = UpTo(1000) });
        }

        if (dice.Chance(0.5))
        {
            // A slow failover lets a guest write after the buffers were checked, or while they are committed.
            Add(new(0, dice.Pick([FaultKind.ArbiterSlow, FaultKind.DiskSlow]), secondary, at, Period, 0.2));
        }

        return faults;

        void Add(Fault fault) => faults.Add(fault with { Number = faults.Count + 1 });

        TimeSpan UpTo(int milliseconds) => dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(milliseconds));
    }
}
