using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class HoldTests
{
    private static readonly ObservedReplica Dead = Given.Silent("node-a", 20);
    private static readonly ObservedReplica Copy = Given.Secondary() with { Connected = false };

    private static readonly Dictionary<string, (VolumeInput Input, int? LimitSeconds, bool RequestSkips)> Cases = new()
    {
        ["SilentDisk"] = (Of(Given.Primary(stage: ReplicaState.Faulted) with { IsDiskHung = true }, Copy), 120, true),
        ["SharedOutage"] = (Of(Dead, Copy with { AnswersFor = TimeSpan.FromSeconds(1) }), 15, true),
        ["SiteShutDown"] = (Of(Dead, Copy) with { IsSiteShutDown = true }, null, true),
        ["BetterCopy"] = (Of(Dead, Copy with { MayMissWrites = true }), 30, false),
        ["NoSecondary"] = (Of(Dead, Copy) with { Record = Given.Record(SecondaryState.None) with { Secondary = "" } }, null, false),
        ["NotInSync"] = (Of(Dead, Copy) with { Record = Given.Record(SecondaryState.Stale) }, null, false),
        ["CopySilent"] = (Of(Dead, Given.Silent("node-b", 20)), null, false),
        ["PoolFailing"] = (Of(Dead, Copy with { PoolFailingFor = TimeSpan.Zero }), null, false),
        ["CopyOpening"] = (Of(Dead, Copy with { State = ReplicaState.WaitingArbiter }), null, false),
        ["CopyFaulted"] = (Of(Dead, Copy with { State = ReplicaState.Faulted }), null, false),
        ["NoCheckpoint"] = (Of(Dead, Copy with { HoldsCheckpoint = false }), null, false),
        ["OldCheckpoint"] = (Of(Dead, Copy with { UncheckpointedFor = TimeSpan.FromHours(1) }), null, true),
        ["ManualPolicy"] = (Of(Dead, Copy) with { Spec = Given.Spec(FailoverMode.Manual) }, null, true),
        ["PrimaryHeld"] =
            (Of(Given.Primary() with { Suspended = true }, Copy) with { Stalls = new() { PrimaryHeld = Failover.HeldTimeout } }, 150, true),
        ["LateHeartbeat"] = (Of(Dead, Copy) with { HasLateHeartbeat = true }, null, true),
    };

    public static TheoryData<string> Names => [.. Failover.Holds.Select(h => h.Name)];

    [Theory, MemberData(nameof(Names))]
    public void The_status_names_the_hold_and_its_limit(string name)
    {
        FailoverHold hold = StatusOf(Cases[name].Input).FailoverHold.ShouldNotBeNull();

        hold.Name.ShouldBe(name);
        ((int?)hold.Limit?.Value.TotalSeconds).ShouldBe(Cases[name].LimitSeconds);
        VolumePlanner.Plan(Cases[name].Input).Actions.OfType<VolumeAction.ReplaceRecord>().ShouldBeEmpty();
    }

    [Theory, MemberData(nameof(Names))]
    public void A_request_skips_only_the_holds_that_allow_it(string name)
    {
        VolumePlan plan = VolumePlanner.Plan(Cases[name].Input with { Intent = new() { Failover = new(7) } });

        (plan.State == VolumeState.TakingOver).ShouldBe(Cases[name].RequestSkips);
        (plan.Hold is null).ShouldBe(Cases[name].RequestSkips);
    }

    [Fact]
    public void The_hold_in_the_status_stays_the_same_until_its_limit()
    {
        static FailoverHold? After(int seconds) =>
            StatusOf(Cases["SilentDisk"].Input with { Stalls = new() { PrimaryDiskSilent = TimeSpan.FromSeconds(seconds) } }).FailoverHold;

        After(119).ShouldNotBeNull().ShouldBe(After(1));
        After(120).ShouldBeNull();
    }

    [Fact]
    public void Only_an_automatic_rollback_needs_the_silence_confirmed()
    {
        VolumePlanner.Plan(Of(Dead, Copy)).SilenceToConfirm.ShouldBe(Dead);
        VolumePlanner.Plan(Of(Dead, Copy) with { Spec = Given.Spec() }).SilenceToConfirm.ShouldBeNull();
        VolumePlanner.Plan(Of(Dead, Copy) with { Intent = new() { Failover = new(7) } }).SilenceToConfirm.ShouldBeNull();
    }

    private static VolumeInput Of(ObservedReplica primary, ObservedReplica secondary) => Given.Input(
        Given.Record(), primary, secondary,
        Given.Spec() with { Mode = VolumeMode.MicroCheckpoint, Failover = new() { RecoveryPoint = RecoveryPoint.LastCheckpoint } });

    private static ReplicatedVolumeStatus StatusOf(VolumeInput input) => VolumeStatusBuilder.Build(
        VolumePlanner.Plan(input), input, new(input.Record, null, input.Nodes, new Dictionary<string, ObservedAgent>()), null);
}
