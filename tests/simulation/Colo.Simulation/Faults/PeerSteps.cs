using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>The coverage events at which a further peer joins or leaves, and faults that strike at them.</summary>
internal static class PeerSteps
{
    public const string Attached = "peer:attached", Bound = "peer:bound", InSync = "peer:in sync", Left = "peer:left";

    private static readonly string[] Steps = [Attached, Bound, InSync, Left, Left, SingleLoss.TermRises];

    private static readonly FaultKind[] Kinds =
    [
        FaultKind.AgentKilled, FaultKind.AgentKilled, FaultKind.AgentsKilled, FaultKind.AgentRestarted, FaultKind.PowerLost,
        FaultKind.PowerLost, FaultKind.PowerLostOnBoth, FaultKind.Paused, FaultKind.PeersCut, FaultKind.NodeCutOff,
        FaultKind.ConnectionsBroken, FaultKind.FlowHeldBack, FaultKind.ArbiterDown, FaultKind.ArbiterLosesAnswers, FaultKind.FailoverAsked,
    ];

    /// <summary>Empty unless the seed has three copies.</summary>
    public static IEnumerable<Fault> Interruptions(long seed, int firstNumber)
    {
        (Profile profile, Dice dice) = (Profile.Of(seed), Dice.For(seed, "interrupted peers"));
        for (int i = profile.Copies > 2 ? dice.Below(5) : 0; i > 0; i--)
        {
            TimeSpan delay = dice.Between(TimeSpan.Zero, TimeSpan.FromMilliseconds(dice.Pick([1, 5, 50])));
            TimeSpan lasts = dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(dice.Pick([1, 12])));
            yield return new(firstNumber++, dice.Pick(Kinds), dice.Pick(profile.Nodes), delay, lasts, dice.Pick([0.2, 1.0]))
            {
                After = dice.Pick(Steps),
                Nth = 1 + dice.Below(4),
            };
        }
    }
}
