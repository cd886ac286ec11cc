using Colo.Contracts;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>The seeds with checksums. One of five has the usual faults and no damage. The others have damage among crashes.</summary>
internal static class DamageFaults
{
    public static readonly FaultKind[] OwnKinds =
    [
        FaultKind.BlocksDamaged, FaultKind.BlocksDamagedOnBoth, FaultKind.BlocksDamagedWhileDegraded, FaultKind.ChecksumsDamaged,
        FaultKind.GuestsIdle,
    ];

    private static readonly FaultKind[] Interruptions =
    [
        FaultKind.AgentKilled, FaultKind.AgentRestarted, FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PowerLostOnBoth,
        FaultKind.PeersCut, FaultKind.ConnectionsBroken, FaultKind.Paused, FaultKind.DiskSlow, FaultKind.FailoverAsked,
        FaultKind.SwitchoverAsked, FaultKind.VerifyAsked, FaultKind.ResyncAsked, FaultKind.BlocksDamagedWhileDegraded,
        FaultKind.BlocksDamagedWhileDegraded, FaultKind.GrowthAsked,
    ];

    private static readonly FaultKind[] DiskErrors =
        [FaultKind.ReadsFail, FaultKind.WritesFail, FaultKind.FlushesFail, FaultKind.DiskFull, FaultKind.SectorsUnreadable];

    private static readonly string[] Moments =
    [
        "event:Attached Full", "event:Attached Bitmap", "serve:Suspended->Degraded", PeerSteps.Attached,
        SnapshotFaults.Done(CutStep.Complete),
    ];

    public static Profile Adapt(Profile drawn, long seed)
    {
        Profile local = drawn with { Users = UserKind.LocalGuests, KeepsLineage = true, CarriesCheckpoints = true, HasDamage = true };
        Profile chosen = (seed % 5) switch
        {
            0 => drawn.Users == UserKind.LocalGuests ? drawn : drawn with { KeepsLineage = true, Grows = false },
            3 => CopyChanges.Adapt(local, seed),
            4 => SnapshotFaults.Adapt(local, seed),

            // The larger disk has two extents and two pages of checksums.
            _ => local with { DiskBytes = seed % 3 == 0 ? 4608 << 10 : 512 << 10, HasSpareNode = false },
        };
        return chosen with { HasChecksums = true, HasSparseDisks = seed % 4 < 2 };
    }

    /// <param name="usual">The faults of the seed's other settings.</param>
    public static IReadOnlyList<Fault> AddTo(IReadOnlyList<Fault> usual, Profile profile, long seed, TimeSpan length)
    {
        Dice dice = Dice.For(seed, "damage faults");
        List<Fault> faults = [.. usual];

        // Only an idle extent stays covered in a crash.
        if (profile is { Users: UserKind.LocalGuests, HasSingleLoss: false, HasOnlyMoves: false } && dice.Chance(0.5))
        {
            Fault idle = Draw(FaultKind.GuestsIdle, length / 2) with { Lasts = dice.Between(Schedule.OldSnapshot, length / 2) };
            faults.Add(idle);
            FaultKind crash = dice.Pick([FaultKind.AgentKilled, FaultKind.PowerLost, FaultKind.PowerLostOnBoth]);
            TimeSpan end = idle.At + idle.Lasts, margin = TimeSpan.FromSeconds(1);
            faults.Add(Draw(crash, length) with { At = end + dice.Between(-margin, margin) });
        }

        for (int left = profile.HasDamage ? 3 + dice.Below(4) : 0; left > 0; left--)
        {
            faults.Add(Draw(dice.Pick([FaultKind.BlocksDamaged, FaultKind.BlocksDamaged, FaultKind.BlocksDamagedOnBoth]), length));
            faults.Add(Draw(dice.Chance(0.1) ? FaultKind.ChecksumsDamaged : FaultKind.BlocksDamaged, TimeSpan.FromMilliseconds(30)) with
            {
                After = dice.Pick(Moments),
                Nth = 1 + dice.Below(3),
            });
            if (profile is { ChangesCopies: false, HasSnapshots: false })
            {
                faults.Add(Draw(dice.Pick(dice.Chance(0.05) ? DiskErrors : Interruptions), length));
            }
        }

        return faults;

        Fault Draw(FaultKind kind, TimeSpan latest) => new(
            faults.Select(fault => fault.Number).DefaultIfEmpty().Max() + 1, kind, dice.Pick(profile.Nodes),
            dice.Between(latest / 30, latest), dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(8)), dice.Pick([0.2, 1.0]));
    }
}
