using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Draws the faults of a run from its seed. Removing one changes no other, so a failing run can be minimised.</summary>
internal static class Schedule
{
    /// <summary>The coverage event at which a replica starts to grow its files.</summary>
    public const string GrowthBegins = "case:files grow";

    /// <summary>Longer than an extent stays in the activity log.</summary>
    public static readonly TimeSpan OldSnapshot = TimeSpan.FromSeconds(21);

    /// <summary>Time before the first fault. The volume is usually Protected by then.</summary>
    private static readonly TimeSpan Quiet = TimeSpan.FromSeconds(2);

    /// <summary>These have lasting effects, so a seed gets at most one.</summary>
    private static readonly FaultKind[] Forced =
        [FaultKind.ForcedOverUnreachable, FaultKind.ForcedDuringResync, FaultKind.ForcedOverOldRecord];

    private static readonly FaultKind[] NodeReverts =
    [
        FaultKind.PrimaryRevertedHot, FaultKind.PrimaryRevertedHot, FaultKind.PrimaryRevertedCold, FaultKind.SecondaryRevertedHot,
        FaultKind.SecondaryRevertedCold, FaultKind.SecondaryRevertedIntoResync, FaultKind.RevertedToEarlySnapshot,
    ];

    private static readonly FaultKind[] Reverts =
    [
        .. NodeReverts, FaultKind.RecordRestoredBeforeMove, FaultKind.ForcedToHalfCopiedDisk, FaultKind.CheckpointsStopped,
        FaultKind.RecordRestoredInSwitchover, FaultKind.KilledInFailingFlush, FaultKind.FlushOfOtherVolumeFails,
        FaultKind.KilledInFlushBesidePowerLoss, FaultKind.KilledInFlushOfPromotion, FaultKind.KilledInFlushBesideHeldPrimary,
        FaultKind.KilledInFlushBesideCutOffPrimary, FaultKind.CandidateDiesBesideWorseCopy, FaultKind.LineageHangs,
        FaultKind.RecordLostInFailover, FaultKind.PrimaryShutDown, FaultKind.ResyncToSlowDisk, FaultKind.BothFlushesSlow,
        FaultKind.WriteBurst, FaultKind.SlowFlushBesidePowerLoss, FaultKind.PrimaryStalls, FaultKind.LongQueue, FaultKind.PoolStaysFull,
        FaultKind.WriteDuringClearing, FaultKind.JournalCutShort, FaultKind.BothShutDown,
    ];

    /// <summary>These have their own dice, so that adding one changes no other fault of any seed.</summary>
    private static readonly FaultKind[] Separate =
    [
        FaultKind.VerifyAsked, FaultKind.SecondaryRots, FaultKind.GuestKilledWhileCutOff, FaultKind.PoolReturnsOverNewCopy,
        FaultKind.PoolRemounted, FaultKind.DeleteArrivesLate, FaultKind.OnlyDiskFileHangs, FaultKind.UpdateArrivesLate,
        FaultKind.WritebackFails, FaultKind.WritebackFailsOnSecondary, FaultKind.RejoinSlow, FaultKind.FormerPrimaryRestarted,
        FaultKind.MapFailsAtStop, FaultKind.DiskFailsDuringResync, FaultKind.RecopyInterrupted, FaultKind.RecordEdited,
        FaultKind.ResyncOutlastsLog, FaultKind.LineageFails, FaultKind.BuffersScarce, FaultKind.EpochRecordFails, FaultKind.GrowthAsked,
        FaultKind.MapWritebackFails, FaultKind.ClosedDuringAttach, FaultKind.RebuiltDuringAttach, FaultKind.PoolDetached,
        FaultKind.PoolDetachedOverOlderCopy, FaultKind.AcceptedCopyReverted, .. Reverts,
    ];

    private static readonly FaultKind[] Kinds =
        [.. Enum.GetValues<FaultKind>().Except([.. Forced, .. Separate, .. SingleLoss.OwnKinds, .. BufferLoss.OwnKinds])
            .Except(CopyChanges.OwnKinds).Except(DamageFaults.OwnKinds)];

    /// <summary>The faults of a seed with fronts. Their users expect no disk error, and the other faults command a local guest.</summary>
    private static readonly FaultKind[] WithFronts =
    [
        FaultKind.AgentKilled, FaultKind.AgentsKilled, FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PowerLostOnBoth,
        FaultKind.BothDownStaleFirst, FaultKind.Paused, FaultKind.FailoverDuringResync, FaultKind.FailoverDuringFailover,
        FaultKind.PeersCut, FaultKind.PeersCutOneWay, FaultKind.NodeCutOff, FaultKind.ArbiterCutOff, FaultKind.ControlCutOff,
        FaultKind.ConnectionsBroken, FaultKind.FlowHeldBack, FaultKind.NetworkSlow, FaultKind.ArbiterDown, FaultKind.ArbiterLosesAnswers,
        FaultKind.ArbiterSlow, FaultKind.RecordLost, FaultKind.DiskSlow, FaultKind.OperatorKilled, FaultKind.OperatorPaused,
        FaultKind.SwitchoverAsked, FaultKind.FailoverAsked, FaultKind.SecondaryReplaced, FaultKind.ForcedOverUnreachable,
        FaultKind.PoolRemounted,
    ];

    /// <summary>Coverage events that trigger faults. A test requires that each one occurs.</summary>
    internal static readonly string[] Triggers =
    [
        "event:secondary checkpoint", "event:Attached Full", "event:Attached Recopy", "event:ResyncEnded Full Completed",
        "event:Opened Secondary waiting for a resync",
        "event:Attached Bitmap", "serve:Replicating->Suspended", "serve:Suspended->Degraded", "serve:Confirming->Waiting",
        "action:ReplaceRecord",
        "state:secondary Running->Done", "state:secondary Running->Failover", "situation:TakingOver", "action:AttachSecondary",
        "action:PrepareSecondary",
    ];

    /// <summary>True if <see cref="Revert"/> applies the fault, and not <see cref="Injector"/>.</summary>
    public static bool IsRevert(Fault fault) => Reverts.Contains(fault.Kind);

    public static IReadOnlyList<Fault> Of(long seed, TimeSpan length)
    {
        IReadOnlyList<string> nodes = Profile.Of(seed).Nodes;
        Dice dice = Dice.For(seed, "faults");
        bool hasFronts = Profile.Of(seed).Users != UserKind.LocalGuests;
        FaultKind[] kinds = hasFronts ? [.. Kinds.Intersect(WithFronts)] : Kinds;
        int count = 2 + dice.Below(hasFronts ? 8 : 14);
        List<Fault> faults = [];
        TimeSpan at = Quiet;
        for (int number = 1; number <= count; number++)
        {
            // Half of the faults follow shortly after another one.
            at = dice.Chance(0.5) && number > 1
                ? at + dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(3))
                : dice.Between(Quiet, length);
            TimeSpan lasts = dice.Below(3) switch
            {
                0 => dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(2)),
                1 => dice.Between(TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(12)),
                _ => dice.Between(TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(30)),
            };
            Fault fault = new(number, dice.Pick(kinds), dice.Pick(nodes), at, lasts, dice.Pick([0.02, 0.2, 1.0]));
            string moment = dice.Pick(Triggers);
            TimeSpan shortly = dice.Chance(0.4) ? TimeSpan.Zero : dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(80));
            int nth = 1 + dice.Below(3);
            faults.Add(dice.Chance(0.35) ? fault with { After = moment, At = shortly, Nth = nth } : fault);
        }

        if (Profile.Of(seed).HasSpareNode)
        {
            faults.Add(new(
                count + 1, FaultKind.SecondaryReplaced, nodes[0], dice.Between(Quiet, length),
                dice.Between(TimeSpan.FromSeconds(4), TimeSpan.FromSeconds(15)), 1.0));
        }

        dice = Dice.For(seed, "forced failovers");
        if (dice.Chance(0.2))
        {
            faults.Add(new(
                count + 2, dice.Pick(Forced), nodes[0], dice.Between(Quiet, length * 0.7),
                dice.Between(TimeSpan.FromSeconds(4), TimeSpan.FromSeconds(25)), dice.Pick([0.02, 0.2, 1.0])));
        }

        AddVerifies(seed, length, faults);
        Add("guests cut off", 0.3, FaultKind.GuestKilledWhileCutOff, length, (0, 0));
        Add("old copies", 0.2, FaultKind.PoolReturnsOverNewCopy, length * 0.7, (4, 25));
        Add("remounts", 0.3, FaultKind.PoolRemounted, length, (0.05, 5), onAnyNode: true);
        Add("silent disks", 0.3, FaultKind.OnlyDiskFileHangs, length, (2, 30), onAnyNode: true);
        Add("late deletes", Profile.Of(seed).HasSpareNode ? 0.3 : 0, FaultKind.DeleteArrivesLate, length * 0.3, (4, 8));
        Add("late updates", 0.25, FaultKind.UpdateArrivesLate, length * 0.8, (2, 10));
        Add("failed writebacks", 0.2, FaultKind.WritebackFails, length * 0.6, (1, 8));
        Add("failed writebacks on the secondary", 0.15, FaultKind.WritebackFailsOnSecondary, length * 0.6, (1, 8));
        Add("slow rejoins", 0.15, FaultKind.RejoinSlow, length * 0.6, (2, 12));
        Add("former primaries", 0.15, FaultKind.FormerPrimaryRestarted, length * 0.6, (0, 0));
        Add("failed maps", 0.15, FaultKind.MapFailsAtStop, length * 0.6, (0, 0));
        Add("failed resync sources", 0.15, FaultKind.DiskFailsDuringResync, length * 0.6, (0, 0));
        Add("interrupted recopies", 0.15, FaultKind.RecopyInterrupted, length * 0.6, (1, 3));
        Add("edits", 0.2, FaultKind.RecordEdited, length, (0, 0));
        Add("long resyncs", 0.1, FaultKind.ResyncOutlastsLog, length * 0.3, (30, 32));
        Add("failed lineages", 0.15, FaultKind.LineageFails, length * 0.4, (1, 45));
        Add("scarce buffers", 0.2, FaultKind.BuffersScarce, length * 0.5, (0, 0));
        Add("failed epoch records", 0.2, FaultKind.EpochRecordFails, length * 0.7, (2, 20));
        AddGrowths(seed, length, faults);
        Add("failed writebacks of the map", 0.15, FaultKind.MapWritebackFails, length * 0.6, (0, 0));
        Add("closed secondaries", 0.15, FaultKind.ClosedDuringAttach, length * 0.6, (4, 8));
        Add("rebuilds during an attach", 0.1, FaultKind.RebuiltDuringAttach, length * 0.4, (8, 12));

        // None of these seeds is known to find a planted bug.
        double detaches = seed % 1000 is (>= 130 and < 200) or (>= 300 and < 400) ? 0.7 : 0;
        Add("detached pools", detaches, FaultKind.PoolDetached, length * 0.8, (1, 25), onAnyNode: true);
        Add("pools detached over copies", detaches, FaultKind.PoolDetachedOverOlderCopy, length * 0.6, (1, 25), onAnyNode: true);
        double consents = seed % 1000 is (>= 110 and < 120) or (>= 400 and < 450) ? 1 : 0;
        Add("accepted disks", consents, FaultKind.AcceptedCopyReverted, length * 0.2, (10, 25));
        AddReverts(seed, length, faults);
        double stops = seed % 1000 is (>= 20 and < 40) or (>= 200 and < 260) && !Profile.Of(seed).IsLatestWrite ? 1 : 0;
        Add("stopped checkpoints", stops, FaultKind.CheckpointsStopped, length, (10, 20));
        double restores = seed % 1000 is (>= 80 and < 110) or (>= 700 and < 800) ? 1 : 0;
        Add("restores in a switchover", restores, FaultKind.RecordRestoredInSwitchover, length, (0, 0));
        double lostCaches = seed % 1000 is (>= 120 and < 149) or (>= 450 and < 500) && Profile.Of(seed).KeepsLineage ? 1 : 0;
        Add("kills in a failing flush", lostCaches, FaultKind.KilledInFailingFlush, length, (0, 6), onAnyNode: true);
        Add("flushes of other volumes", lostCaches, FaultKind.FlushOfOtherVolumeFails, length, (0, 0), onAnyNode: true);
        Add("kills beside a power loss", lostCaches, FaultKind.KilledInFlushBesidePowerLoss, length, (21, 30));
        Add("kills in a promotion's flush", lostCaches, FaultKind.KilledInFlushOfPromotion, length, (0, 1));
        Add("kills beside a held primary", lostCaches, FaultKind.KilledInFlushBesideHeldPrimary, length, (35, 40));
        Add("kills beside a primary that is cut off", lostCaches, FaultKind.KilledInFlushBesideCutOffPrimary, length, (8, 20));
        Add("candidates beside a worse copy", lostCaches, FaultKind.CandidateDiesBesideWorseCopy, length, (0, 15));
        Add("hung lineages", lostCaches / 2, FaultKind.LineageHangs, length, (0, 5));
        Add("records lost in a failover", Profile.Of(seed).KeepsLineage ? restores : 0, FaultKind.RecordLostInFailover, length, (0.2, 3));
        Add("shutdowns", stops, FaultKind.PrimaryShutDown, length, (0, 5));
        Add("resyncs to a slow disk", lostCaches, FaultKind.ResyncToSlowDisk, length, (0, 0));
        Add("slow flushes", lostCaches, FaultKind.BothFlushesSlow, length, (3, 8));
        Add("write bursts", Profile.Of(seed) is { PacesWrites: true, KeepsLineage: true } ? 1 : 0, FaultKind.WriteBurst, length, (11, 15));
        Add("slow flushes beside a power loss", lostCaches / 2, FaultKind.SlowFlushBesidePowerLoss, length, (80, 100));
        Add("stalled primaries", stops, FaultKind.PrimaryStalls, length, (15, 100));
        Add("long queues", lostCaches / 2, FaultKind.LongQueue, length, (15, 20));
        Add("pools that stay full", lostCaches / 2, FaultKind.PoolStaysFull, length, (30, 30));
        Add("writes during a clearing", lostCaches, FaultKind.WriteDuringClearing, length, (0.2, 0.8));
        double endings = seed % 1000 is (>= 145 and < 200) or (>= 260 and < 300) && Profile.Of(seed).KeepsLineage ? 1 : 0;
        Add("journals cut short", endings, FaultKind.JournalCutShort, length, (0, 0.2));
        Add("shutdowns of both", endings, FaultKind.BothShutDown, length, (0, 60), onAnyNode: true);
        faults.AddRange(PeerSteps.Interruptions(seed, faults.Max(f => f.Number) + 1));
        return hasFronts ? faults.FindAll(fault => WithFronts.Contains(fault.Kind)) : faults;

        void Add(string purpose, double chance, FaultKind kind, TimeSpan latest, (double Min, double Max) seconds, bool onAnyNode = false)
        {
            Dice own = Dice.For(seed, purpose);
            if (own.Chance(chance))
            {
                faults.Add(new(
                    faults.Max(f => f.Number) + 1, kind, onAnyNode ? own.Pick(nodes) : nodes[0], own.Between(Quiet, latest),
                    own.Between(TimeSpan.FromSeconds(seconds.Min), TimeSpan.FromSeconds(seconds.Max)), 1.0));
            }
        }
    }

    /// <summary>The duration of a node's revert is the age of its snapshot.</summary>
    private static void AddReverts(long seed, TimeSpan length, List<Fault> faults)
    {
        if (seed % 1000 is not ((>= 40 and < 80) or (>= 500 and < 700)))
        {
            return;
        }

        Profile profile = Profile.Of(seed);
        Dice dice = Dice.For(seed, "reverts");
        if (!profile.KeepsLineage)
        {
            Add(FaultKind.ForcedToHalfCopiedDisk, TimeSpan.FromSeconds(15));
        }

        // QEMU and older agents store no sync points.
        if (!profile.KeepsLineage || !profile.CarriesCheckpoints)
        {
            return;
        }

        for (int left = 3; left > 0; left--)
        {
            Add(dice.Pick(NodeReverts), dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(1)) + (dice.Chance(0.5) ? OldSnapshot : default));
        }

        if (profile.HasSpareNode)
        {
            Add(FaultKind.RecordRestoredBeforeMove, dice.Between(TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(30)));
        }

        void Add(FaultKind kind, TimeSpan lasts)
        {
            Fault fault = new(faults.Max(f => f.Number) + 1, kind, dice.Pick(profile.Nodes), dice.Between(Quiet, length), lasts, 1.0);
            faults.Add(kind == FaultKind.RevertedToEarlySnapshot ? fault : fault with { After = "the recovery", At = TimeSpan.Zero });
        }
    }

    /// <summary>Adds verifies at random times, some just after a corruption of the secondary.</summary>
    private static void AddVerifies(long seed, TimeSpan length, List<Fault> faults)
    {
        Profile profile = Profile.Of(seed);
        Dice dice = Dice.For(seed, "verifies");
        for (int left = dice.Chance(0.5) ? 1 + dice.Below(4) : 0; left > 0; left--)
        {
            TimeSpan at = dice.Between(Quiet, length);
            if (profile.MayRot && dice.Chance(0.7))
            {
                Add(FaultKind.SecondaryRots, at - dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(1)));
            }

            Add(FaultKind.VerifyAsked, at);
        }

        void Add(FaultKind kind, TimeSpan at) =>
            faults.Add(new(faults.Max(f => f.Number) + 1, kind, profile.Nodes[0], at, TimeSpan.Zero, dice.Pick([0.02, 0.2, 1.0])));
    }

    /// <summary>Adds requests for a larger size, most of them with a fault that strikes while a replica grows.</summary>
    private static void AddGrowths(long seed, TimeSpan length, List<Fault> faults)
    {
        FaultKind[] interruptions =
        [
            FaultKind.AgentKilled, FaultKind.PowerLost, FaultKind.PowerLostOnBoth, FaultKind.Paused, FaultKind.OperatorKilled,
            FaultKind.FailoverAsked, FaultKind.SwitchoverAsked, FaultKind.RecordLost,
        ];
        Profile profile = Profile.Of(seed);
        Dice dice = Dice.For(seed, "growths");
        for (int left = profile.Grows ? 3 : 0; left > 0; left--)
        {
            faults.Add(Draw(FaultKind.GrowthAsked, dice.Between(Quiet, length * 0.8)));
            if (dice.Chance(0.7))
            {
                Fault interruption = Draw(dice.Pick(interruptions), dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(150)));
                faults.Add(interruption with { After = GrowthBegins, Nth = 1 + dice.Below(6) });
            }
        }

        Fault Draw(FaultKind kind, TimeSpan at) => new(
            faults.Max(f => f.Number) + 1, kind, dice.Pick(profile.Nodes), at, dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(10)),
            dice.Pick([0.02, 0.2, 1.0]));
    }
}
