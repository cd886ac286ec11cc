using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class DiskGroupTests
{
    private static readonly NodeFacts[] Nodes = [.. "abcde".Select(letter => Node($"{letter}", freeGiB: 100))];

    [Fact]
    public void The_first_disk_gets_nodes_with_room_for_the_disks_that_do_not_exist_yet()
    {
        DiskGroup group = new("vm", [Disk("root", 2), Disk("data", 9) with { Exists = false }]);
        NodeFacts[] nodes = [Node("a", 10), Node("b", 10), Node("c", 11) with { Primaries = 5 }, Node("d", 11) with { Primaries = 4 }];

        group.Place("root", nodes).ShouldBe(("d", "c"));
        Should.Throw<PlacementException>(() => group.Place("root", nodes[..3])).Message.ShouldContain("all disks of the VM vm (11Gi)");
    }

    [Theory]
    [InlineData(20, true)]
    [InlineData(15, false)]
    public void The_disks_move_to_a_thin_pool_only_if_the_data_of_all_fits(long spareGiB, bool fits)
    {
        GroupDisk root = Disk("root", 10, "a", "b") with { DataBytes = 10L << 30 };
        DiskGroup group = new("vm", [root, root with { Name = "data" }]);
        Dictionary<string, PoolFacts> thin = new() { ["default"] = new(100L << 30) { SpareBytes = spareGiB << 30 } };

        group.Destination([Nodes[0], Nodes[1] with { Excluded = true }, Nodes[2] with { Pools = thin }], out _)
            .Contains("c").ShouldBe(fits);
    }

    [Fact]
    public void A_further_disk_waits_for_the_first_and_gets_its_nodes_in_the_same_roles()
    {
        Should.Throw<PlacementException>(() => new DiskGroup("vm", [Disk("root", 1), Disk("data", 1)]).Place("data", Nodes));
        new DiskGroup("vm", [Disk("root", 1, "e", "b"), Disk("data", 1)]).Place("data", Nodes).ShouldBe(("e", "b"));
        new DiskGroup("vm", [Disk("root", 1, "b", "e"), Disk("data", 1)]).Place("data", Nodes).ShouldBe(("b", "e"));
    }

    [Theory]
    [InlineData(100, "d")]
    [InlineData(1, "c")]
    public void A_replacement_prefers_a_node_with_room_for_all_disks_but_does_not_wait_for_one(int freeOnD, string expected)
    {
        DiskGroup group = new("vm", [Disk("root", 2, "a", "b"), Disk("data", 9, "a", "b")]);
        NodeFacts[] nodes = [Nodes[0], Nodes[1] with { Excluded = true }, Node("c", 10), Node("d", freeOnD) with { Secondaries = 9 }];

        Step(group, group.Disks[0], nodes).Secondary.ShouldBe(expected);
    }

    [Fact]
    public void Disks_come_together_from_any_nodes_with_at_most_two_copies_each_and_never_leave_the_VM()
    {
        Random random = new(1);
        for (int round = 0; round < 200; round++)
        {
            string? vmNode = round % 2 == 0 ? "a" : null;
            GroupDisk[] disks = [.. Enumerable.Range(0, random.Next(2, 6)).Select(i => RandomDisk(random, $"disk{i}", vmNode))];
            int[] copies = new int[disks.Length];
            for (int pass = 0; pass < 3; pass++)
            {
                // In half of the rounds, each planner sees the others as they were before this pass.
                DiskGroup seen = new("vm", round % 4 < 2 ? disks : disks.ToList(), vmNode);
                for (int i = 0; i < disks.Length; i++)
                {
                    GroupDisk next = Step(seen, disks[i], Nodes);
                    copies[i] += disks[i].IsOn(next.Secondary) ? 0 : 1;
                    (vmNode is null || next.IsOn(vmNode)).ShouldBeTrue();
                    disks[i] = next;
                }
            }

            new DiskGroup("vm", disks).IsApart.ShouldBeFalse($"round {round}");
            copies.ShouldAllBe(count => count <= 2);
        }
    }

    [Fact]
    public void A_copy_stays_while_a_guest_or_its_primary_needs_it_or_the_new_node_has_not_proved_to_work()
    {
        DiskGroup group = new("vm", [Disk("root", 1, "a", "b"), Disk("data", 9, "a", "c")]);
        VolumeInput input = Input(group, group.Disks[0], Nodes);
        VolumePlanner.Plan(input).NewCopies.ShouldBe(["c"]);

        Waits(input with { Nodes = [input.Nodes[0], input.Nodes[1] with { SinceGuest = TimeSpan.Zero }] }, "a guest uses it on b");
        Waits(input with { Nodes = [input.Nodes[0] with { RecoversWrites = true }, input.Nodes[1]] }, "may need the copy on b");
        Waits(input with { Group = new("vm", [group.Disks[0], group.Disks[1] with { IsInSync = false }]) }, "data is not in sync on c");
        Waits(input with { Candidates = [Node("a", 0), Node("b", 0), Node("c", 0)] }, "no two nodes can hold all disks");

        static void Waits(VolumeInput waiting, string reason)
        {
            VolumePlan plan = VolumePlanner.Plan(waiting);
            plan.IsInSync.ShouldBeTrue(plan.Message);
            plan.Unapplied.ShouldNotBeNull().Message.ShouldContain(reason);
        }
    }

    [Fact]
    public void A_new_disk_gets_an_avoided_node_only_by_name_or_if_no_other_fits()
    {
        DiskGroup group = new("vm", [Disk("root", 1)]) { Avoided = [new("a", "full", 2), new("b", "taken"), new("c", "full", 2)] };
        GroupDisk named = group.Disks[0] with { Spec = group.Disks[0].Spec with { Placement = new() { PrimaryNode = "a" } } };

        group.Place("root", Nodes[..4]).ShouldBe(("d", "b"));
        (group with { Disks = [named] }).Place("root", Nodes[..4]).ShouldBe(("a", "d"));
    }

    [Theory]
    [InlineData("b", "c")]
    [InlineData("bc", "b")]
    [InlineData("a", "b")]
    public void A_copy_leaves_an_avoided_node_only_for_a_better_one_and_never_leaves_the_VM(string avoided, string expected)
    {
        DiskGroup group =
            new("vm", [Disk("root", 1, "a", "b")], "a") { Avoided = [.. avoided.Select(n => new AvoidedNode($"{n}", "full"))] };

        GroupDisk moved = Step(group, group.Disks[0], Nodes[..3]);

        (moved.Primary, moved.Secondary).ShouldBe(("a", expected));
        Step(group with { Disks = [moved] }, moved, Nodes[..3]).ShouldBe(moved);
    }

    [Theory]
    [InlineData(null, false), InlineData("b", true)]
    public void A_secondary_VM_is_the_only_guest_that_does_not_keep_a_copy_on_an_avoided_node(string? standby, bool moves)
    {
        DiskGroup group = new("vm", [Disk("root", 1, "a", "b")], "a") { Avoided = [new("b", "taken")], StandbyNode = standby };
        VolumeInput input = Input(group, group.Disks[0], Nodes[..3]);

        VolumePlan plan = VolumePlanner.Plan(input with { Nodes = [input.Nodes[0], input.Nodes[1] with { SinceGuest = TimeSpan.Zero }] });

        plan.NewCopies.Any().ShouldBe(moves);
    }

    [Theory]
    [InlineData("b", "c"), InlineData("bc", "b")]
    public void A_drain_switches_to_an_avoided_node_only_if_no_better_one_can_get_a_copy(string taken, string primary)
    {
        NodeFacts[] nodes = [Nodes[0] with { Schedulable = false }, Nodes[1], Nodes[2]];
        DiskGroup group =
            new("vm", [Disk("root", 1, "a", "b")], "a") { Avoided = [.. taken.Select(n => new AvoidedNode($"{n}", "taken"))] };

        for (int step = 0; step < 2 && group.Disks[0].Primary == "a"; step++)
        {
            group = group with { Disks = [Step(group, group.Disks[0], nodes)] };
        }

        group.Disks[0].Primary.ShouldBe(primary);
    }

    /// <summary>Completes the switchover or the move that the volume's planner begins.</summary>
    private static GroupDisk Step(DiskGroup group, GroupDisk disk, NodeFacts[] nodes) =>
        VolumePlanner.Plan(Input(group, disk, nodes)) is var plan && plan.State == VolumeState.SwitchingOver
            ? disk with { Primary = disk.Secondary, Secondary = disk.Primary }
            : disk with { Secondary = plan.NewCopies.SingleOrDefault() ?? disk.Secondary };

    private static VolumeInput Input(DiskGroup group, GroupDisk disk, NodeFacts[] nodes) => Given.Input(
        Given.Record() with { Primary = disk.Primary, Secondary = disk.Secondary },
        Given.Primary() with { Node = disk.Primary }, Given.Secondary() with { Node = disk.Secondary }, disk.Spec) with
    {
        Metadata = new() { Name = disk.Name },
        Candidates = nodes,
        Group = group,
    };

    private static GroupDisk RandomDisk(Random random, string name, string? vmNode)
    {
        string[] pair = [.. Nodes.Select(node => node.Name).OrderBy(node => node == vmNode ? -1 : random.Next()).Take(2)];
        random.Shuffle(pair);
        return Disk(name, random.Next(1, 4), pair[0], pair[1]);
    }

    private static GroupDisk Disk(string name, int sizeGiB, string primary = "", string secondary = "") =>
        new(name, new() { Size = ByteQuantity.FromGibibytes(sizeGiB) }, primary, secondary) { IsInSync = true };

    private static NodeFacts Node(string name, long freeGiB) => new(name)
    {
        AgentAnswers = true,
        Pools = new Dictionary<string, PoolFacts>(StringComparer.Ordinal) { ["default"] = new(freeGiB << 30) },
    };
}
