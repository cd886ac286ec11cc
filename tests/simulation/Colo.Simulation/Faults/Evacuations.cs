using Colo.Contracts;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>A user who empties one node after another, and sometimes gives up halfway.</summary>
internal static class Evacuations
{
    public const string Swapped = "move:swapped";

    private static readonly string[] Moments = [PeerSteps.Attached, PeerSteps.Bound, PeerSteps.InSync, Swapped, Swapped];

    private static readonly FaultKind[] Interruptions =
    [
        FaultKind.AgentKilled, FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PowerLost, FaultKind.Paused, FaultKind.NodeCutOff,
        FaultKind.PeersCut, FaultKind.ConnectionsBroken, FaultKind.ArbiterDown, FaultKind.OperatorKilled, FaultKind.OperatorPaused,
        FaultKind.FailoverAsked, FaultKind.RecordLost,
    ];

    private static readonly FaultKind[] DiskErrors = [FaultKind.WritesFail, FaultKind.FlushesFail, FaultKind.DiskFull, FaultKind.ReadsFail];

    /// <summary>Keeps a few of the seed's faults, so that most moves get far, and aims others at the steps of a move.</summary>
    public static IReadOnlyList<Fault> FaultsOf(long seed, IReadOnlyList<Fault> usual)
    {
        Profile profile = Profile.Of(seed);
        Dice dice = Dice.For(seed, "interrupted moves");
        FaultKind[] kinds = profile.Users == UserKind.LocalGuests ? [.. Interruptions, .. DiskErrors] : Interruptions;
        List<Fault> faults = [.. usual.Where(_ => dice.Chance(0.15))];
        for (int nth = 1; nth <= 6; nth++)
        {
            TimeSpan delay = dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(dice.Pick([1, 20, 100])));
            TimeSpan lasts = dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(dice.Pick([1, 12])));
            faults.Add(new(usual.Max(f => f.Number) + nth, dice.Pick(kinds), dice.Pick(profile.Nodes), delay, lasts, dice.Pick([0.2, 1.0]))
            {
                After = dice.Pick(Moments),
                Nth = nth,
            });
        }

        return profile.HasOnlyMoves ? [] : faults;
    }

    public static async Task RunAsync(SimWorld world, SimProcess user, TimeSpan until)
    {
        Dice dice = world.NewDice("evacuations");
        while (world.Engine.Elapsed < until)
        {
            if (world.Arbiter.Record is { SecondaryState: SecondaryState.InSync } record && world.Excluded.Count == 0)
            {
                string secondary = record.Secondaries.Count > 1 ? dice.Pick(record.Secondaries).Node : record.Secondary;
                await EmptyAsync(dice.Chance(0.8) ? secondary : record.Primary, dice.Chance(0.2) ? dice.Pick(Moments) : "");
            }

            await user.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(100), TimeSpan.FromSeconds(4)));
        }

        async Task EmptyAsync(string node, string givesUpAt)
        {
            world.Trace.Log($"the user empties {node}");
            world.Excluded.Add(node);
            long before = world.Coverage.Counts.GetValueOrDefault(givesUpAt);
            while (world.Excluded.Contains(node) && HoldsCopy(node) && world.Coverage.Counts.GetValueOrDefault(givesUpAt) == before)
            {
                await user.Time.DelayAsync(TimeSpan.FromMilliseconds(givesUpAt.Length > 0 ? 2 : 200));
            }

            world.Excluded.Remove(node);
        }

        bool HoldsCopy(string node) => world.Arbiter.Record!.Primary == node || world.Arbiter.Record.ReplicatesTo(node);
    }
}
