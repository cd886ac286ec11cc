using System.Globalization;

namespace Colo.Chaos.Faults;

internal enum FaultKind
{
    KillAgent,
    FreezeAgent,
    KillOperator,
    FreezeOperator,
    KillArbiter,
    FreezeArbiter,
    KillGuest,
    LoseRecord,
    RestoreRecord,
    Switchover,
    CutPeers,
    CutPeersOneWay,
    CutArbiter,
    CutArbiterOneWay,
    CutOperator,
    CutOperatorOneWay,
    HoldConnections,
    LosePackets,
    SlowLink,
    MissingPool,
    FullDisk,
    DiskErrors,
    FlushErrors,
    HungDisk,
    SlowDisk,
}

/// <summary>The target of a fault, by its role at the start of the round.</summary>
internal enum Role
{
    Primary,
    Secondary,

    /// <summary>A spare node, or the other secondary of a volume with three copies.</summary>
    Third,
}

/// <param name="Kind">The type of fault.</param>
/// <param name="Role">The target, if the fault hits a node.</param>
/// <param name="After">Delay from the start of the round.</param>
/// <param name="For">Duration of the fault.</param>
internal sealed record Fault(FaultKind Kind, Role Role, TimeSpan After, TimeSpan For)
{
    public override string ToString()
    {
        string whom = Kind is FaultKind.KillOperator or FaultKind.FreezeOperator or FaultKind.KillArbiter
            or FaultKind.FreezeArbiter or FaultKind.Switchover or FaultKind.LoseRecord or FaultKind.RestoreRecord
            ? "" : $" {Role}";
        return string.Create(CultureInfo.InvariantCulture, $"{Kind}{whom} {After.TotalSeconds:0.0}+{For.TotalSeconds:0.0}s");
    }
}

/// <summary>Derives each round's faults from the seed and the round's number alone.</summary>
internal static class FaultSchedule
{
    private const int MostFaultsPerRound = 4;

    /// <summary>All later kinds need root.</summary>
    private const FaultKind LastWithoutRoot = FaultKind.Switchover;

    public static IReadOnlyList<Fault> Round(ChaosPlan plan, int round, bool hasRoot)
    {
        int seed = plan.Seed;
        Random random = new(HashCode(seed, round));
        int kinds = 1 + (int)(hasRoot ? FaultKind.SlowDisk : LastWithoutRoot);
        List<Fault> faults = [];

        // With three copies, the faults of a round hit any one or two nodes.
        Role? spared = plan.Replicas == 3 ? (Role)random.Next(3) : null;
        Role[] targets = [.. Enum.GetValues<Role>().Where(role => role != spared)];
        for (int i = random.Next(1, MostFaultsPerRound + 1); i > 0; i--)
        {
            // The first fault cycles through the kinds, so that a short run covers many.
            FaultKind kind = faults.Count == 0 ? (FaultKind)((round + (seed & 0xff)) % kinds) : (FaultKind)random.Next(kinds);
            Role role = plan.Replicas == 3 ? targets[random.Next(2)]
                : random.Next(8) switch { < 4 => Role.Primary, < 7 => Role.Secondary, _ => Role.Third };

            // Half of them are shorter than every timeout, the others longer than any (3 s of heartbeats, 3 s of a peer).
            double seconds = random.Next(2) == 0 ? 0.2 + (2 * random.NextDouble()) : 5 + (4 * random.NextDouble());
            faults.Add(new(kind, role, TimeSpan.FromSeconds(2 * random.NextDouble()), TimeSpan.FromSeconds(seconds)));
        }

        return faults;
    }

    /// <summary>System.HashCode differs from process to process.</summary>
    private static int HashCode(int seed, int round) => unchecked((seed * 486187739) + (round * 16777619));
}
