using Colo.Contracts;

namespace Colo.Control.Tests;

public sealed class AntiAffinityTests
{
    private static readonly DateTimeOffset Now = new(2026, 1, 1, 0, 0, 0, TimeSpan.Zero);
    private static readonly DateTimeOffset Earlier = Now.AddHours(-1);
    private static readonly VmSpec Spec = new() { Memory = new(1 << 30), Disks = [new() { Name = "root", Volume = "root" }] };
    private static readonly ObservedDisk Disk = new("root") { Primary = "a", Secondary = "b", IsInSync = true, IsProtected = true };
    private static readonly VmInput New = new("uid", Spec, new(), [Disk], Now) { Group = Group("a b", "a") };

    private static readonly VmInput Sharing = New with
    {
        Record = new() { Term = 1, Machine = new() { Type = "pc-i440fx-11.0" }, Primary = Instance("a", 1) },
        Primary = Reports(VmState.Running),
    };

    private static readonly VmInput InLockstep = Sharing with
    {
        Spec = Spec with { Protection = new() { Mode = ProtectionMode.Lockstep } },
        Record = Sharing.Record with { Secondary = Instance("b", 2) with { Stage = InstanceStage.InSync } },
        Primary = Reports(VmState.Protected),
        Secondary = Reports(VmState.Following),
    };

    [Theory]
    [InlineData("a", "b"), InlineData("b", "a"), InlineData("a b", "a"), InlineData("a a b", "b")]
    public void A_VM_boots_on_the_node_with_fewer_of_its_group(string taken, string node) =>
        Next(New with { Group = Group("a b", taken) }).Primary!.Node.ShouldBe(node);

    [Fact]
    public void A_VM_that_has_lost_its_claim_neither_boots_nor_moves()
    {
        ObservedGroup contested = New.Group! with { TryClaim = _ => false };

        VmPlanner.Plan(New with { Group = contested }).Next.ShouldBeNull();
        VmPlanner.Plan(Sharing with { Group = contested }).Next.ShouldBeNull();
    }

    [Fact]
    public void Only_a_first_boot_waits_for_a_copy_on_a_free_node_and_only_while_that_gets_on()
    {
        VmInput crowded = New with { Group = Group("a b c", "a b") };
        VmPlan waits = VmPlanner.Plan(crowded);

        (waits.Next, VmPlanner.MemberOf(crowded, waits).WaitsSince).ShouldBe((null, Now));
        VmPlanner.MemberOf(crowded with { Disks = [Disk with { IsBeingCopied = true }] }, waits).WaitsSince.ShouldBeNull();
        Next(crowded with { Group = crowded.Group! with { WaitsSince = Now - VmPlanner.FreeNodeWait } }).Primary!.Node.ShouldBe("a");
        Next(crowded with { Record = new() { Term = 1 } }).Primary!.Node.ShouldBe("a");
    }

    [Fact]
    public void A_failover_or_a_drain_joins_the_group_rather_than_wait()
    {
        VmInput lost = New with { Record = new() { Term = 1, Failover = new() { Node = "a", Reboots = true, StartTime = Now } } };
        VmInput failed = New with { Record = new() { Term = 1, PrimaryFailure = new() { Count = 1, Time = Now } } };

        (Next(lost).Primary!.Node, Next(failed).Primary!.Node).ShouldBe(("a", "a"));
        Next(Sharing with { Group = Group("b", "b"), AcceptsVms = node => node == "b" }).Migration!.Node.ShouldBe("b");
    }

    [Fact]
    public void A_drain_waits_for_a_copy_on_a_free_node_unless_the_disks_give_up_or_that_takes_too_long()
    {
        VmInput drained = Sharing with { Group = Group("b c", "b"), AcceptsVms = node => node != "a" };

        (VmPlanner.Plan(drained).Next, VmPlanner.HoldsNode(drained), VmPlanner.IsKeptFromMigrating(drained)).ShouldBe((null, true, true));
        Next(drained with { Disks = [Disk with { Secondary = "c" }] }).Migration!.Node.ShouldBe("c");
        Next(drained with { Disks = [Disk with { Primary = "b", Secondary = "a" }] }).Migration!.Node.ShouldBe("b");
        Next(drained with { KeptFromMigratingFor = VmPlanner.FreeNodeWait }).Migration!.Node.ShouldBe("b");
        Next(drained with { IsDrainAllowed = true }).Migration!.Node.ShouldBe("b");
    }

    [Fact]
    public void A_requested_migration_is_refused_only_while_the_disks_move_to_a_free_node()
    {
        VmInput requested = Sharing with { Group = Group("a b c", "b"), Request = new(VmRequest.Migrate, Now) };

        Next(requested with { Disks = [Disk with { IsBeingCopied = true }] }).LastRequest!.Outcome.ShouldBe(RequestOutcome.Refused);
        Next(requested).Migration!.Node.ShouldBe("b");
    }

    [Fact]
    public void A_VM_parts_by_migration_or_by_takeover()
    {
        Next(Sharing).Migration!.Node.ShouldBe("b");
        Next(InLockstep).Failover.ShouldNotBeNull().ShouldSatisfyAllConditions(f => f.Node.ShouldBe("b"), f => f.Reboots.ShouldBeFalse());
        VmPlanner.ApartnessOf(Sharing with { Record = Next(Sharing) }).Reason.Message.ShouldEndWith("dc moves to b");
        VmPlanner.ApartnessOf(Sharing with { Group = Group("a b", "b") }).Holds.ShouldBeTrue();
    }

    [Theory]
    [InlineData("processor", "CannotPart", "depends on the node"), InlineData("arrived", "CannotPart", "less than a minute")]
    [InlineData("failed", "CannotPart", "too slow"), InlineData("resync", "CannotPart", "not in sync")]
    [InlineData("secondary", "CannotPart", "secondary VM is new"), InlineData("turn", "Parting", "m0 moves to c")]
    [InlineData("full", "NeedsFreeNode", "Each working"), InlineData("copies", "NeedsFreeNode", "has a copy")]
    public void A_VM_that_cannot_part_keeps_running_and_says_why(string obstacle, string reason, string text)
    {
        VmRecord record = Sharing.Record;
        VmMigration failed =
            new() { Node = "b", StartTime = Now.AddMinutes(-30), Duration = Duration.FromSeconds(150), Failure = "too slow" };
        VmInput input = obstacle switch
        {
            "processor" => Sharing with { Record = record with { Machine = record.Machine! with { Cpu = new() { Model = "host" } } } },
            "arrived" => Sharing with { Record = record with { LastFailover = new() { Node = "a", StartTime = Now } } },
            "failed" => Sharing with { Record = record with { LastMigration = failed } },
            "resync" => Sharing with { Disks = [Disk with { IsProtected = false }] },
            "secondary" =>
                InLockstep with { Record = record with { Secondary = InLockstep.Record.Secondary! with { CreationTime = Now } } },
            "turn" => Sharing with { Group = Group("a b c", "a") with { Mates = [new("m0", "a") { Target = "c" }] } },
            "full" => Sharing with { Group = Group("a b", "a b") },
            _ => Sharing with { Group = Group("a b c", "a b") },
        };

        (bool holds, VmReason why) = VmPlanner.ApartnessOf(input);

        (VmPlanner.Plan(input).Next, holds, why.Name).ShouldBe((null, false, reason));
        why.Message.ShouldContain(text);
    }

    [Fact]
    public void The_VM_that_arrived_last_leaves()
    {
        GroupMember old = new("old", "a") { Other = "b", CanMove = true, ArrivedAt = Earlier };

        AntiAffinity.NextToMove([old, old with { Name = "refugee", ArrivedAt = Now }])!.Name.ShouldBe("refugee");
    }

    [Fact]
    public void A_VM_copies_nothing_to_the_node_to_which_another_is_about_to_return()
    {
        GroupMember bystander = new("dc", "c") { Other = "b" };

        Avoided(bystander, [new("one", "b"), new("two", "b")]).ShouldBeEmpty();
        Avoided(bystander, [new("one", "b"), new("two", "a")]).ShouldBe(["b", "a"]);
        AntiAffinity.AvoidedBy(bystander, [new("one", "c")], node => node != "b").Select(avoided => avoided.Node).ShouldContain("b");
    }

    /// <summary>Copies move as the disks' planner would. The steps come in any order, and a migration takes several.</summary>
    [Fact]
    public void From_any_layout_the_moves_end_and_the_VMs_are_apart_if_there_are_enough_nodes()
    {
        for (int seed = 0; seed < 2000; seed++)
        {
            Random random = new(seed);
            string[] nodes = [.. Enumerable.Range(0, random.Next(2, 7)).Select(i => $"n{i}")];
            GroupMember[] all = [.. Enumerable.Range(0, random.Next(2, 7)).Select(i => Anywhere($"vm{i}", nodes, random))];
            int pairs = PairsOf(all), moves = 0;
            for (int steps = 0; Steps(all, nodes).ToArray() is [_, ..] possible; steps++)
            {
                GroupMember next = possible[random.Next(possible.Length)];
                int index = Array.FindIndex(all, member => member.Name == next.Name), before = PairsOf(all);
                bool begins = next.Target is not null;
                all[index] = next;
                moves += begins ? 1 : 0;

                PairsOf(all).ShouldBeLessThanOrEqualTo(begins ? before - 1 : before, $"seed {seed}");
                all.Count(member => member.Target is not null).ShouldBeLessThanOrEqualTo(1, $"seed {seed}");
                steps.ShouldBeLessThan(100, $"seed {seed}");
            }

            moves.ShouldBeLessThanOrEqualTo(pairs, $"seed {seed}");
            all.Select(member => member.Node).Distinct().Count().ShouldBe(Math.Min(all.Length, nodes.Length), $"seed {seed}");
            if (nodes.Length > all.Length)
            {
                all.Select(member => member.Other).Intersect(all.Select(member => member.Node)).ShouldBeEmpty($"seed {seed}");
            }
        }
    }

    private static IEnumerable<GroupMember> Steps(GroupMember[] all, string[] nodes)
    {
        if (AntiAffinity.NextToMove(all) is { } mover)
        {
            yield return mover with { Target = mover.Other };
        }

        foreach (GroupMember vm in all)
        {
            string[] avoided = Avoided(vm, [.. all.Where(mate => mate != vm)]);
            IEnumerable<GroupMember> steps = vm.Target is not null ? [vm with { Node = vm.Target, Other = vm.Node, Target = null }]
                : avoided.Contains(vm.Other) ? nodes.Except([.. avoided, vm.Node!]).Select(free => vm with { Other = free })
                : [];
            foreach (GroupMember step in steps)
            {
                yield return step;
            }
        }
    }

    private static GroupMember Anywhere(string name, string[] nodes, Random random)
    {
        string[] order = [.. nodes];
        random.Shuffle(order);
        return new(name, order[0]) { Other = order[1], CanMove = true, ArrivedAt = Now.AddSeconds(random.Next(3)) };
    }

    private static int PairsOf(GroupMember[] all) => all.CountBy(member => member.Place!).Sum(node => node.Value * (node.Value - 1) / 2);

    private static string[] Avoided(GroupMember vm, GroupMember[] mates) =>
        [.. AntiAffinity.AvoidedBy(vm, mates, _ => true).Select(avoided => avoided.Node)];

    private static ObservedGroup Group(string nodes, string taken) =>
        new("group", "dc", [.. taken.Split(' ').Select((node, i) => new GroupMember($"m{i}", node))], nodes.Split(' '));

    private static VmRecord Next(VmInput input) => VmPlanner.Plan(input).Next.ShouldNotBeNull();

    private static VmInstance Instance(string node, long token) =>
        new() { Node = node, Token = token, Stage = InstanceStage.Started, CreationTime = Earlier };

    private static ObservedInstance Reports(VmState state) =>
        new() { Report = new() { State = state }, Hosted = new(0, HostedState.Present) };
}
