using Colo.Replication;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Faults;

/// <summary>
/// Invariant 36: one outage after another, each from three copies in sync. The guests never write the last extent of the disk. So only
/// a copy or a comparison of the whole disk reaches it.
/// </summary>
internal sealed class Outages(SimWorld world, SimProcess user, Func<bool> isProtected)
{
    public const long GuestBytes = ActivityLog.MinExtentBytes;

    private const int Count = 5;

    private static readonly FaultKind[] Kinds =
    [
        FaultKind.AgentKilled, FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PoolRemounted, FaultKind.Paused,
        FaultKind.NodeCutOff, FaultKind.PeersCut, FaultKind.ConnectionsBroken, FaultKind.FailoverAsked, FaultKind.SwitchoverAsked,
    ];

    /// <summary>A primary that returns from these may have lost its absences. That counts only if no failover follows.</summary>
    private static readonly FaultKind[] Forgetting = [FaultKind.AgentRestarted, FaultKind.PowerLost, FaultKind.PoolRemounted];

    private static readonly TimeSpan Recovery = TimeSpan.FromSeconds(180);

    private readonly Dice dice = world.NewDice("outages");

    public static Profile Adapt(Profile drawn) => drawn with
    {
        HasOutages = true,
        HasBuffersInPool = false,
        HasSparseDisks = false,
        OffersDigests = true,
        Grows = false,
        DiskBytes = GuestBytes + (512 << 10),
        ResyncBytesPerSecond = 0,
    };

    /// <summary>Called for each range that a resync copies or compares.</summary>
    public static void Resyncs(SimWorld world, string primary, string peer, long endBytes)
    {
        if (world.Profile.HasOutages && endBytes > GuestBytes && world.Arbiter.Record!.Term != world.TermOfWholeResyncs)
        {
            world.Violated(new("36 a returning copy gets only what it has missed", $"{primary} resyncs the whole disk of {peer}"));
        }
    }

    public async Task RunAsync()
    {
        for (int number = 1; number <= Count && await RecoversAsync(); number++)
        {
            // After the longer time the activity log has cooled, so only the absence names the missed writes.
            await user.Time.DelayAsync(dice.Between(TimeSpan.Zero, TimeSpan.FromSeconds(dice.Pick([1, 25]))));
            TimeSpan lasts = dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromSeconds(dice.Pick([1, 10, 40])));
            (FaultKind kind, string node) = (dice.Pick(Kinds), dice.Pick(world.Profile.Nodes));
            Fault fault = new(number, kind, node, TimeSpan.FromMilliseconds(dice.Below(20)), lasts, 1);
            bool forgets = fault.Node == world.Arbiter.Record!.Primary && Forgetting.Contains(fault.Kind);
            world.TermOfWholeResyncs = forgets ? world.Arbiter.Record.Term : 0;
            world.Guests.Single(guest => guest.Node == world.Arbiter.Record!.Primary).WriteBurst();
            new Injector(world, [fault]).Begin();
            await user.Time.DelayAsync(lasts + (2 * SimNetwork.PeerSilence));
        }
    }

    private async Task<bool> RecoversAsync()
    {
        for (TimeSpan end = world.Engine.Elapsed + Recovery; !isProtected() && world.Engine.Elapsed < end;)
        {
            await user.Time.DelayAsync(TimeSpan.FromMilliseconds(250));
        }

        return isProtected();
    }
}
