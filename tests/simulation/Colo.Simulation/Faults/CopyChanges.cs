using Colo.Contracts;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>Changes the number and the nodes of the copies, while faults that destroy no disk interrupt each step.</summary>
internal static class CopyChanges
{
    public static readonly FaultKind[] OwnKinds = [FaultKind.ReplicasChanged, FaultKind.SingleCopyMoved];

    private static readonly FaultKind[] Interruptions =
    [
        FaultKind.AgentKilled, FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PowerLostOnBoth, FaultKind.Paused,
        FaultKind.PeersCut, FaultKind.NodeCutOff, FaultKind.ArbiterDown, FaultKind.ArbiterLosesAnswers, FaultKind.RecordLost,
        FaultKind.OperatorKilled, FaultKind.OperatorPaused, FaultKind.FailoverAsked, FaultKind.DiskSlow,
    ];

    private static readonly string[] Steps =
    [
        "action:DetachSecondary", "action:ReplaceRecord", "action:DeleteReplica", "action:HoldWrites", "action:Promote",
        "event:Attached Full", "event:ResyncEnded Full Completed",
    ];

    public static Profile Adapt(Profile drawn, long seed) => drawn with
    {
        ChangesCopies = true,
        Users = UserKind.LocalGuests,
        IsLatestWrite = true,
        CheckpointInterval = null,
        KeepsLineage = true,
        CarriesCheckpoints = true,
        HasSpareNode = seed % 3 != 0,
        HasMoves = seed % 3 == 1,
        DiskBytes = 512 << 10,
    };

    public static IReadOnlyList<Fault> Of(long seed, TimeSpan length)
    {
        Profile profile = Profile.Of(seed);
        Dice dice = Dice.For(seed, "copy changes");
        List<Fault> faults = [];

        // A change at the very start creates the volume with one copy.
        faults.Add(Draw(FaultKind.ReplicasChanged, dice.Chance(0.3) ? TimeSpan.Zero : length / 6));
        for (int left = 2 + dice.Below(5); left > 0; left--)
        {
            faults.Add(Draw(dice.Pick(OwnKinds), length));
            faults.Add(Draw(dice.Pick(Interruptions), length));
            faults.Add(
                Draw(dice.Pick(Interruptions), TimeSpan.FromMilliseconds(30)) with { After = dice.Pick(Steps), Nth = 1 + dice.Below(3) });
        }

        if (profile.HasMoves)
        {
            string step = dice.Pick([PeerSteps.Attached, PeerSteps.Bound, Evacuations.Swapped]);
            faults.Add(Draw(FaultKind.ReplicasChanged, TimeSpan.FromMilliseconds(5)) with { After = step });
        }

        faults.AddRange(PeerSteps.Interruptions(seed, faults.Count + 1));
        return profile.Grows ? [.. faults, Draw(FaultKind.GrowthAsked, length)] : faults;

        Fault Draw(FaultKind kind, TimeSpan latest) => new(
            faults.Count + 1, kind, dice.Pick(profile.Nodes), dice.Between(latest / 30, latest),
            dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(8)), dice.Pick([0.2, 1.0]));
    }

    /// <summary>Returns the action that ends the fault, or null if the fault does not apply now.</summary>
    public static Action? Begin(SimWorld world, Fault fault)
    {
        bool isSingle = world.Volume.Spec.Replicas == 1;
        if (fault.Kind == FaultKind.ReplicasChanged)
        {
            // The count changes by one or two, and wraps around.
            int step = fault.Chance < 1 ? 1 : world.Profile.Copies - 1;
            world.SetReplicas(((world.Volume.Spec.Replicas - 1 + step) % world.Profile.Copies) + 1);
            return () => { };
        }

        if (!isSingle || world.Arbiter.Record is not { } record)
        {
            return null;
        }

        if (fault.Node == record.Primary)
        {
            world.Excluded.Add(fault.Node);
            return () => world.Excluded.Remove(fault.Node);
        }

        world.Intent = world.Intent with { SwitchOverTo = fault.Node };
        return () => { };
    }
}
