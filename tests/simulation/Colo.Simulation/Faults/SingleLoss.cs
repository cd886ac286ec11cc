using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>
/// Draws a schedule in which one disk loses its unflushed writes, among faults that destroy no data. The other copy keeps every write,
/// and returns before the takeover timeout. So these runs may not lose any acknowledged write, flushed or not.
/// </summary>
internal static class SingleLoss
{
    /// <summary>From this seed on, the complete copy is unusable for minutes while its agent answers.</summary>
    public const int FirstUnusableSeed = 60_000;

    public static readonly FaultKind[] CacheKinds =
        [FaultKind.CacheDiscarded, FaultKind.CacheDiscardedAtKill, FaultKind.KilledInFlush, FaultKind.Rebooted];

    /// <summary>A quick failover would hide these faults, so they run during an outage of the operator.</summary>
    private static readonly FaultKind[] WithoutOperator =
    [
        FaultKind.RecopyKeepsBreaking, FaultKind.LateCallAtRestart, FaultKind.LineageFailsAtRestart, FaultKind.GrowthMissed,
        FaultKind.SecondaryClosesSlowly, FaultKind.PausedWhileWaiting, FaultKind.TargetLosesCache,
    ];

    /// <summary>The faults that begin at <see cref="FirstUnusableSeed"/>.</summary>
    public static readonly FaultKind[] LongKinds =
        [FaultKind.ReplicaUnusable, FaultKind.SharedOutage, FaultKind.StateFileHangs, FaultKind.RejoinInterrupted];

    /// <summary>The faults that no other schedule has.</summary>
    public static readonly FaultKind[] OwnKinds = [.. CacheKinds, .. WithoutOperator, .. LongKinds];

    public static readonly FaultKind[] Losses =
        [FaultKind.PowerLost, FaultKind.PoolRemounted, FaultKind.CacheDiscarded, FaultKind.CacheDiscardedAtKill];

    /// <summary>These hide a copy from its peer or from the operator.</summary>
    private static readonly FaultKind[] Absences =
    [
        FaultKind.AgentKilled, FaultKind.KilledInFlush, FaultKind.AgentRestarted, FaultKind.Rebooted, FaultKind.Paused, FaultKind.PeersCut,
        FaultKind.NodeCutOff, FaultKind.ControlCutOff, FaultKind.DiskHangs,
    ];

    /// <summary>These may last longer than every timeout.</summary>
    private static readonly FaultKind[] Outages = [FaultKind.ArbiterDown, FaultKind.ArbiterCutOff, FaultKind.OperatorKilled];

    private static readonly FaultKind[] Moments =
    [
        FaultKind.SwitchoverAsked, FaultKind.FailoverAsked, FaultKind.ResyncAsked, FaultKind.VerifyAsked, FaultKind.GrowthAsked,
        FaultKind.ConnectionsBroken, FaultKind.RecordLost,
    ];

    /// <summary>Steps of a recovery. None of them occurs while the volume is created.</summary>
    private static readonly string[] Triggers =
    [
        "serve:Replicating->Suspended", "serve:Confirming->Waiting", "serve:Waiting->Replicating", "event:Attached Bitmap",
        "state:secondary Running->Done", "situation:SwitchingOver", "situation:TakingOver", TermRises, TermRises,
    ];

    /// <summary>The coverage event at which the record names a new primary.</summary>
    public const string TermRises = "case:the term rises";

    private static readonly TimeSpan Start = TimeSpan.FromSeconds(5);

    /// <summary>All absences together. It leaves a part of the takeover timeout for reconnects.</summary>
    private static readonly TimeSpan MaxAbsence = TimeSpan.FromSeconds(18);

    private static readonly TimeSpan MaxOutage = TimeSpan.FromSeconds(45);

    /// <summary>Longer than three takeover timeouts.</summary>
    private static readonly TimeSpan LongOutage = TimeSpan.FromSeconds(120);

    /// <summary>Time from the start of the run until a recovery has passed its steps.</summary>
    private static readonly TimeSpan LatestTrigger = TimeSpan.FromSeconds(12);

    /// <summary>The time after which all faults are ended.</summary>
    public static TimeSpan PeriodOf(IEnumerable<Fault> faults) =>
        faults.Max(f => f.At + f.Lasts + (f.After is null ? default : LatestTrigger));

    /// <summary>The last five of every fifty seeds take turns with these faults.</summary>
    public static FaultKind? FaultWithoutOperator(long seed) =>
        !HasUnusableCopy(seed) && seed % 50 >= 45 ? WithoutOperator[Profile.WithTwoCopies(seed) % WithoutOperator.Length] : null;

    public static IReadOnlyList<Fault> Of(long seed)
    {
        Dice dice = Dice.For(seed, "single loss");
        IReadOnlyList<string> nodes = Profile.Of(seed).Nodes;
        if (FaultWithoutOperator(seed) is { } second)
        {
            return
            [
                new(1, FaultKind.OperatorKilled, nodes[0], Start, LongOutage, 1.0),
                new(2, second, nodes[0], Start + UpTo(Start), LongOutage, 1.0),
            ];
        }

        if (HasUnusableCopy(seed) && seed % 5 == 0)
        {
            TimeSpan at = Start + UpTo(Start);
            return Scripted(seed, nodes[0], nodes[1], at, downtime: UpTo(Start));
        }

        List<Fault> faults = [];
        if (!HasUnusableCopy(seed))
        {
            Add(dice.Pick(Losses), dice.Chance(0.8) ? TimeSpan.FromSeconds(5) : MaxOutage);
        }
        else
        {
            // A copy that only died in a flush does not wait that long.
            Add(dice.Pick([FaultKind.PowerLost, FaultKind.PoolRemounted, FaultKind.CacheDiscarded]), TimeSpan.FromSeconds(5));
            Fault loss = faults[0];
            faults.Add(loss with
            {
                Number = 2,
                Kind = dice.Chance(0.7) ? FaultKind.ReplicaUnusable : FaultKind.PoolMissing,
                Node = OtherThan(loss.Node),
                At = loss.At + UpTo(TimeSpan.FromMilliseconds(dice.Pick([0.1, 20, 3000]))),
                Lasts = dice.Between(MaxOutage, LongOutage),
            });
        }

        for (int left = dice.Below(3); left > 0; left--)
        {
            Add(dice.Pick(Outages), MaxOutage);
        }

        for (int left = dice.Below(3); left > 0; left--)
        {
            Add(dice.Pick(Moments), TimeSpan.Zero);
        }

        int absences = 1 + dice.Below(3);
        for (int left = absences; left > 0; left--)
        {
            Add(dice.Pick(Absences), MaxAbsence / absences);
        }

        return faults;

        void Add(FaultKind kind, TimeSpan longest)
        {
            // Most faults hit the copy that has every write, because the recovery depends on that one.
            string node = faults.Count > 0 && dice.Chance(0.5) ? OtherThan(faults[0].Node) : dice.Pick(nodes);
            TimeSpan lasts = dice.Pick([UpTo(longest / 20), UpTo(longest), longest]);
            Fault fault = new(faults.Count + 1, kind, node, Start, lasts, 1.0);
            Fault? other = faults.Count == 0 ? null : dice.Pick(faults);
            TimeSpan offset = UpTo(TimeSpan.FromMilliseconds(dice.Pick([0.1, 1, 20, 3000])));
            faults.Add(dice.Below(6) switch
            {
                0 => fault with { After = dice.Pick(Triggers), At = offset / 10 },
                1 when other is not null => fault with { After = other.After, At = other.At + other.Lasts + offset },
                2 when other is not null => fault with { After = other.After, At = other.At + (other.Lasts * 0.9) },
                _ => fault with { At = dice.Chance(0.5) ? Start + offset : Start - offset },
            });
        }

        TimeSpan UpTo(TimeSpan longest) => dice.Between(TimeSpan.Zero, longest);

        string OtherThan(string node) => nodes.Except([node]).ToArray() is var others && others is [var only] ? only : dice.Pick(others);
    }

    private static bool HasUnusableCopy(long seed) => Profile.WithTwoCopies(seed) >= FirstUnusableSeed;

    /// <summary>Orders of faults that a random schedule would hardly ever draw.</summary>
    private static IReadOnlyList<Fault> Scripted(long seed, string primary, string secondary, TimeSpan at, TimeSpan downtime) =>
        (seed % 20) switch
        {
            0 => [new(1, FaultKind.SharedOutage, primary, at, LongOutage, 1.0)],
            5 =>
            [
                new(1, FaultKind.PoolRemounted, primary, at, Start + downtime, 1.0),
                new(2, FaultKind.StateFileHangs, secondary, at, LongOutage, 1.0),
                new(3, FaultKind.PeersCut, primary, at, LongOutage, 1.0),
            ],
            10 =>
            [
                new(1, FaultKind.PoolRemounted, primary, at, downtime, 1.0),
                new(2, FaultKind.PoolMissing, secondary, at, LongOutage, 1.0),
                new(3, FaultKind.PeersCut, primary, at, LongOutage, 1.0),
            ],
            _ =>
            [
                new(1, FaultKind.OperatorKilled, primary, Start, MaxAbsence, 1.0),
                new(2, FaultKind.RejoinInterrupted, primary, at, Start, 1.0),
            ],
        };
}
