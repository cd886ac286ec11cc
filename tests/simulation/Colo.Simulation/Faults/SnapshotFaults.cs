using Colo.Contracts;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Interrupts each step of a snapshot with faults that destroy no disk. In half of the seeds the copies also move.</summary>
internal static class SnapshotFaults
{
    public const string Fetch = "snapshot:fetch", Remove = "snapshot:remove", Revert = "snapshot:revert";

    private static readonly FaultKind[] Crashes =
    [
        FaultKind.AgentKilled, FaultKind.AgentsKilled, FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PowerLostOnBoth,
        FaultKind.PeersCut, FaultKind.RecordLost, FaultKind.OperatorKilled, FaultKind.FailoverAsked,
    ];

    private static readonly FaultKind[] Interruptions =
    [
        .. Crashes, FaultKind.Paused, FaultKind.NodeCutOff, FaultKind.ArbiterDown, FaultKind.OperatorPaused, FaultKind.SwitchoverAsked,
        FaultKind.DiskSlow, FaultKind.DiskFull, FaultKind.FlushesFail,
    ];

    private static readonly string[] Steps = [Done(CutStep.Prepare), Done(CutStep.Switch), Done(CutStep.Complete), Fetch, Remove];

    public static string Done(CutStep step) => $"snapshot:{step}";

    public static Profile Adapt(Profile drawn, long seed) => (seed % 2 == 0 ? CopyChanges.Adapt(drawn, seed) : drawn with
    {
        Users = UserKind.LocalGuests,
        KeepsLineage = true,
        CarriesCheckpoints = true,
        HasSpareNode = false,
        DiskBytes = 512 << 10,
    }) with
    {
        HasSnapshots = true,
        HasSparseDisks = seed % 4 < 2,
    };

    public static IReadOnlyList<Fault> Of(long seed, TimeSpan length)
    {
        Profile profile = Profile.Of(seed);
        Dice dice = Dice.For(seed, "snapshot faults");
        List<Fault> faults = profile.ChangesCopies ? [.. CopyChanges.Of(seed, length)] : [];
        for (int left = profile.ChangesCopies ? 2 : 3 + dice.Below(4); left > 0; left--)
        {
            faults.Add(Draw(dice, profile, faults.Count + 1, dice.Pick(Interruptions), length));
            faults.Add(Draw(dice, profile, faults.Count + 1, dice.Pick(Interruptions), TimeSpan.FromMilliseconds(dice.Pick([1, 30]))) with
            {
                After = dice.Pick(Steps),
                Nth = 1 + dice.Below(12),
            });
        }

        return profile is { Grows: true, ChangesCopies: false }
            ? [.. faults, Draw(dice, profile, faults.Count + 1, FaultKind.GrowthAsked, length)]
            : faults;
    }

    public static IReadOnlyList<Fault> OfRevert(SimWorld world)
    {
        Dice dice = world.NewDice("revert faults");
        return [Draw(dice, world.Profile, 1000, dice.Pick(Crashes), TimeSpan.FromMilliseconds(dice.Pick([3, 30]))) with { After = Revert }];
    }

    private static Fault Draw(Dice dice, Profile profile, int number, FaultKind kind, TimeSpan latest) => new(
        number, kind, dice.Pick(profile.Nodes), dice.Between(latest / 30, latest),
        dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(8)), dice.Pick([0.2, 1.0]));
}
