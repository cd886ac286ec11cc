using Colo.Contracts;
using Colo.Control.Tests.Planning;

namespace Colo.Control.Tests;

public sealed class RoomTests
{
    private const long Gi = 1L << 30;
    private static readonly DateTimeOffset Now = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly VmSpec Spec = new() { Memory = new(Gi), Disks = [new() { Name = "root", Volume = "root" }] };
    private static readonly VmDemand Erp = Vm("erp", 2, token: 5);

    [Theory]
    [InlineData(2, 100, 1, 1, null)]
    [InlineData(1, 100, 1, 1, "b has too little free memory")]
    [InlineData(2, 99, 1, 1, "b has too little free CPU")]
    [InlineData(2, 100, 0, 1, "b has reached its limit of pods")]
    [InlineData(2, 100, 1, 0, "b has no free KVM or TUN device")]
    public void Each_resource_of_the_kubelet_counts(long memoryGiB, long milliCpus, long pods, long devices, string? lack) =>
        new RoomLedger(new Dictionary<string, VmRoom> { ["b"] = new(memoryGiB * Gi, milliCpus, pods, devices) }, [Erp])
            .LackAfterLoss(Erp, "a", "b").ShouldBe(lack);

    [Fact]
    public void The_VMs_of_one_node_must_fit_together_and_the_longest_running_keep_their_room()
    {
        VmDemand[] vms =
        [
            Vm("absurd", 1000, token: 1), Vm("grown", 2, token: 2) with { HasGrown = true }, Vm("young", 2, token: 9), Erp,
            Vm("small", 1, token: 10), Vm("elsewhere", 3, token: 3) with { Node = "c", Copies = ["c", "b"] },
            Vm("stopping", 3, token: 4) with { WantsToRun = false },
        ];
        RoomLedger ledger = Ledger(vms, 0, 3, 0);

        vms[..^1].Where(vm => ledger.LackAfterLoss(vm, vm.Node!, "b") is null).Select(vm => vm.Id).ShouldBe(["erp", "small", "elsewhere"]);
    }

    [Fact]
    public void VMs_with_three_copies_share_the_room_of_both_other_nodes()
    {
        VmDemand[] vms = [.. Enumerable.Range(1, 3).Select(i => Vm($"vm{i}", 2, token: i) with { Copies = ["a", "c", "b"] })];
        VmDemand pair = Vm("pair", 2, token: 2) with { Copies = ["a", "c"] };
        RoomLedger ledger = Ledger(vms, 0, 2, 2);

        vms.Select(vm => "bc".Any(node => ledger.LackAfterLoss(vm, "a", $"{node}") is null)).ShouldBe([true, true, false]);
        Ledger([vms[0], pair], 0, 2, 2).LackAfterLoss(pair, "a", "c").ShouldNotBeNull();
    }

    [Fact]
    public void After_the_loss_no_VM_overtakes_one_that_was_protected()
    {
        VmDemand young = Vm("young", 2, token: 9) with { Node = null, IsDisplaced = true };
        VmDemand started = Vm("started", 2, token: 1) with { Node = null };
        RoomLedger ledger = Ledger([Erp with { IsDisplaced = true }, young, started], 0, 3);

        ledger.LackNow(young, "b").ShouldNotBeNull();
        ledger.LackNow(started, "b").ShouldNotBeNull();
        ledger.LackNow(Erp with { IsDisplaced = true }, "b").ShouldBeNull();
    }

    [Theory]
    [InlineData(VmPhase.Pending, "NoRoom", true, 60, true)]
    [InlineData(VmPhase.Pending, "SecretMissing", true, 0, false)]
    [InlineData(VmPhase.FailingOver, "FailingOver", true, 0, true)]
    [InlineData(VmPhase.FailingOver, "FailingOver", true, 60, false)]
    [InlineData(VmPhase.Pending, "NodeShuttingDown", false, 0, true)]
    [InlineData(VmPhase.Pending, "NoRoom", false, 60, false)]
    public void Only_a_VM_that_could_boot_claims_room_after_the_loss_of_its_node(
        VmPhase phase, string reason, bool failsOver, int minutes, bool claims)
    {
        VmRecord record =
            new() { LastStop = new() { Time = Now }, Failover = failsOver ? new() { Node = "b", StartTime = Now } : null };
        ProtectedVirtualMachine vm =
            new() { Metadata = new() { Name = "erp" }, Spec = Spec, Status = new() { Phase = phase, Reason = reason, Record = record } };
        ReplicatedVolume disk = new()
        {
            Metadata = new() { Name = "root" },
            Spec = new() { Size = new(Gi) },
            Status = new() { CurrentPrimary = "b", CurrentSecondary = "a" },
        };

        VmDemand.Of(vm, _ => disk, node => node == "a", Now.AddMinutes(minutes)).IsDisplaced.ShouldBe(claims);
    }

    [Fact]
    public void A_VM_is_not_promised_the_room_that_one_of_another_lost_node_waits_for() =>
        Ledger([Vm("older", 2, token: 1) with { Node = null, Copies = ["b", "c"], IsDisplaced = true }, Erp], 0, 3)
            .LackAfterLoss(Erp, "a", "b").ShouldNotBeNull();

    [Fact]
    public void A_node_whose_pods_are_unknown_promises_no_room_and_refuses_no_boot()
    {
        RoomLedger ledger = new(new Dictionary<string, VmRoom>(), [Erp]) { Unknown = ["b"] };

        (ledger.LackAfterLoss(Erp, "a", "b"), ledger.LackNow(Erp, "b")).ShouldBe(("the operator cannot list the pods of b", null));
    }

    [Theory]
    [InlineData(1, RequestOutcome.Refused), InlineData(2, RequestOutcome.Accepted)]
    public void A_guest_restarts_only_if_it_has_room_to_boot(long freeGiB, RequestOutcome outcome) =>
        VmPlanner.Plan(Running(freeGiB, 1) with { Request = new(VmRequest.Restart, Now) }).Next!.LastRequest!.Outcome.ShouldBe(outcome);

    [Fact]
    public void A_pod_that_a_VM_has_on_the_node_is_not_counted_twice()
    {
        VmDemand migrating = Erp with { Pods = [(new() { Node = "b", Token = 6 }, Erp.Boot)] };
        VmDemand small = Vm("small", 1, token: 9);

        Ledger([migrating, small], 0, 0).LackAfterLoss(migrating, "a", "b").ShouldBeNull();
        Ledger([migrating, small], 0, 2).LackAfterLoss(small, "a", "b").ShouldBeNull();
    }

    [Fact]
    public void A_VM_without_room_on_its_other_node_is_neither_protected_nor_migratable()
    {
        VmPlanner.Plan(Running(0, 2)).Phase.ShouldBe(VmPhase.Protected);
        MigrationStatus.AbilityOf(Running(0, 2)).Holds.ShouldBeTrue();

        VmPlanner.Plan(Running(9, 1)).Reason.ShouldBe(
            new VmReason("NoRoom", "Not protected: it could not boot again if a is lost, because b has too little free memory"));
        MigrationStatus.AbilityOf(Running(9, 1)).Reason.Name.ShouldBe("NoRoom");
    }

    [Theory]
    [InlineData(3, false)]
    [InlineData(4, true)]
    public void A_secondary_VM_starts_only_where_it_fits(long freeGiB, bool starts)
    {
        VmInput input = Running(0, 0) with
        {
            Spec = Spec with { Protection = new() { Mode = ProtectionMode.Lockstep } },
            Room = new(Ledger([], 0, freeGiB), Erp with { Secondary = Erp.Boot.Plus(Erp.Boot) }),
        };

        (VmPlanner.Plan(input).Next?.Secondary is not null).ShouldBe(starts);
    }

    [Theory]
    [InlineData(2, 2, "a")]
    [InlineData(1, 2, "b")]
    [InlineData(1, 1, null)]
    public void A_VM_boots_on_the_copy_that_has_room_or_waits(long onA, long onB, string? node)
    {
        VmPlan plan = VmPlanner.Plan(Running(onA, onB) with { Record = new(), Primary = new() });

        (plan.Next?.Primary?.Node, plan.Reason.Name == "NoRoom").ShouldBe((node, node is null));
    }

    [Fact]
    public void VMs_that_are_created_at_once_can_all_run_and_all_survive_a_node()
    {
        for (int round = 0; round < 20; round++)
        {
            VmDemand[] vms = [.. Enumerable.Range(0, 3).Select(i => Vm($"vm{round}-{i}", 2, token: 0) with { Node = null, Copies = [] })];
            (RoomSteering steering, RoomLedger empty) = (new(), Ledger(vms, 4, 4, 4, 1));
            (string Primary, string Secondary)[] pairs =
                [.. vms.Select(vm => steering.Steer(Group(vm), vm, null, empty, Nodes(4), Now).Place("root", Nodes(4)))];

            VmDemand[] placed = [.. vms.Zip(pairs, (vm, pair) => vm with { Node = pair.Primary, Copies = [pair.Primary, pair.Secondary] })];
            RoomLedger ledger =
                Ledger(placed, [.. Nodes(4).Select(n => (n.Name == "d" ? 1 : 4) - (2L * placed.Count(vm => vm.Node == n.Name)))]);
            placed.ShouldAllBe(vm => ledger.FreeOn(vm.Node!)!.MemoryBytes >= 0 && ledger.LackAfterLoss(vm, vm.Node!, vm.Copies[1]) == null);
        }
    }

    [Fact]
    public void A_copy_leaves_a_full_node_after_a_delay_and_does_not_come_back_soon()
    {
        RoomSteering steering = new();
        VmDemand moved = Erp with { Copies = ["a", "c"] };
        DateTimeOffset later = Now + RoomSteering.Delay;

        Second(Erp, Now, 0, 1, 2).ShouldBe("b");
        Second(Erp, later, 0, 1, 1).ShouldBe("b");
        Second(Erp, later, 0, 1, 2).ShouldBe("c");
        Second(Erp with { NextCopies = ["c"] }, later, 0, 1, 2).ShouldBe("c");
        Second(Erp with { NextCopies = ["c"] }, later, 0, 2, 2).ShouldBe("c");
        Second(moved, later + RoomSteering.Delay, 0, 2, 1).ShouldBe("c");
        Second(moved, later + RoomSteering.Rest, 0, 2, 1).ShouldBe("b");

        string Second(VmDemand vm, DateTimeOffset now, params long[] free) =>
            steering.Steer(Group(vm), vm, WithoutRoom, Ledger([vm], free), Nodes(3), now).Destination(Nodes(3), out _)[1];
    }

    [Fact]
    public void Two_VMs_do_not_move_to_a_node_that_has_room_for_one()
    {
        VmDemand[] vms = [Vm("young", 2, token: 9), Erp];
        RoomSteering steering = new();

        vms.Select(vm => steering.Steer(Group(vm), vm, WithoutRoom, Ledger(vms, 0, 0, 3), Nodes(3), Now + RoomSteering.Delay))
            .Select(group => group.Destination(Nodes(3), out _)[1]).ShouldBe(["c", "b"]);
    }

    [Theory]
    [InlineData(600, 2, true)]
    [InlineData(600, 1, false)]
    [InlineData(0, 2, false)]
    public void A_VM_that_is_down_gets_a_copy_on_a_node_with_room_without_waiting_for_the_dead_one(int replaceAfter, long onC, bool moves)
    {
        VmDemand down = Erp with { Node = null, Copies = ["b", "a"], IsDisplaced = true };
        NodeFacts[] nodes = [Nodes(1)[0] with { AgentAnswers = false }, .. Nodes(3)[1..]];
        ReplicatedVolumeSpec spec = new() { Size = new(Gi), Failover = new() { ReplaceAfter = new(TimeSpan.FromSeconds(replaceAfter)) } };
        (RoomSteering steering, RoomLedger ledger) = (new(), Ledger([down], 9, 1, onC));
        DiskGroup disks = new("erp", [new("root", spec, "b", "a")]);
        steering.Steer(disks, down, null, ledger, nodes, Now).ReasonToLeave.ShouldBeNull();
        DiskGroup group = steering.Steer(disks, down, null, ledger, nodes, Now + RoomSteering.DelayIfDown);

        VolumePlan plan = VolumePlanner.Plan(Volume(group, nodes) with
        {
            Record = Given.Record() with { Primary = "b", Secondary = "a", SecondaryState = SecondaryState.Stale },
            Nodes =
                [Given.Primary() with { Node = "b", State = ReplicaState.Degraded, Connected = false }, new("a", Replacement.GoneGrace)],
        });

        string.Concat(plan.NewCopies).ShouldBe(moves ? "c" : "");
    }

    [Theory]
    [InlineData("a", "b", 1, false)]
    [InlineData("b", "a", 1, true)]
    [InlineData("a", "b", 2, true)]
    public void A_drain_keeps_the_primary_with_the_VM_until_the_other_copy_has_left_a_full_node(
        string primary, string secondary, long onB, bool switches)
    {
        NodeFacts[] nodes = [Nodes(1)[0] with { Schedulable = false }, .. Nodes(3)[1..]];
        VmDemand vm = Erp with { Copies = [primary, secondary] };
        DiskGroup group = new RoomSteering().Steer(Group(vm), vm, null, Ledger([vm], 0, onB, 2), nodes, Now);

        VolumePlan plan = VolumePlanner.Plan(Volume(group, nodes));

        VolumePlanner.Plan(Volume(group, nodes) with { IsSiteShutDown = true }).NewCopies.ShouldBeEmpty();
        (plan.State == VolumeState.SwitchingOver).ShouldBe(switches);
        string.Concat(plan.NewCopies).ShouldBe(switches ? "" : "c");
    }

    private static VmStatus WithoutRoom =>
        new() { Conditions = [new() { Type = ConditionType.Protected, Status = "False", Reason = "NoRoom", LastTransitionTime = Now }] };

    private static VmDemand Vm(string id, long memoryGiB, long token) =>
        new(id, new(memoryGiB * Gi, 100, 1, 1)) { Node = "a", Copies = ["a", "b"], Token = token };

    /// <param name="freeGiB">The memory of the nodes a, b and so on.</param>
    private static RoomLedger Ledger(VmDemand[] vms, params long[] freeGiB) =>
        new(Nodes(freeGiB.Length).Zip(freeGiB).ToDictionary(n => n.First.Name, n => new VmRoom(n.Second * Gi, 8000, 100, 100)), vms);

    private static NodeFacts[] Nodes(int count) =>
    [
        .. "abcd"[..count].Select(letter => new NodeFacts($"{letter}")
        {
            AgentAnswers = true, Pools = new Dictionary<string, PoolFacts> { ["default"] = new(100 * Gi) },
        }),
    ];

    private static DiskGroup Group(VmDemand vm) => new(
        vm.Id,
        [
            new("root", new() { Size = new(Gi) }, vm.Copies.ElementAtOrDefault(0) ?? "", vm.Copies.ElementAtOrDefault(1) ?? "")
            {
                IsInSync = true, NextSecondary = vm.NextCopies.ElementAtOrDefault(0) ?? "",
            },
        ],
        vm.Node);

    private static VolumeInput Volume(DiskGroup group, NodeFacts[] nodes) => Given.Input(
        Given.Record() with { Primary = group.Disks[0].Primary, Secondary = group.Disks[0].Secondary },
        Given.Primary() with { Node = group.Disks[0].Primary }, Given.Secondary() with { Node = group.Disks[0].Secondary },
        group.Disks[0].Spec) with
    {
        Metadata = new() { Name = "root" },
        Candidates = nodes,
        Group = group,
    };

    private static VmInput Running(params long[] freeGiB) => new(
        "uid", Spec,
        new() { Term = 1, Primary = new() { Node = "a", Token = 1, Stage = InstanceStage.Started }, Machine = new() { Type = "q35" } },
        [new("root") { Primary = "a", Secondary = "b", IsInSync = true, IsProtected = true }], Now)
    {
        Primary = new() { Report = new() { State = VmState.Running }, Hosted = new(1, HostedState.Present) },
        Room = new(Ledger([Erp], freeGiB), Erp),
    };
}
