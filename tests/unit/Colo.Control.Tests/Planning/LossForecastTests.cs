using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class LossForecastTests
{
    private static readonly NodeFacts[] Nodes = [Node("a", 100), Node("b", 100), Node("c", 15)];

    [Fact]
    public void A_primary_fails_over_and_copies_are_rebuilt_until_the_room_is_used_up()
    {
        ReplicatedVolume[] volumes = [Volume("one", "a", "b"), Volume("two", "b", "a"), Volume("other", "b", "c")];

        NodeLoss loss = LossForecast.Of("a", Nodes, volumes, [], null);

        loss.Volumes.Select(v => (v.Volume.Metadata.Name, v.Outcome, v.Detail, v.RebuiltOn))
            .ShouldBe([("one", LossOutcome.FailsOver, "b", "c"), ("two", LossOutcome.Continues, "b", null)]);
        loss.Volumes[1].NoRebuild.ShouldNotBeNull().ShouldContain("c: less than 10Gi left in storage pool 'default'");
    }

    [Fact]
    public void A_volume_that_cannot_fail_over_names_the_cause()
    {
        ReplicatedVolume manual = Volume("v", "a", "b");
        manual = manual with { Spec = manual.Spec with { Failover = new() { Policy = FailoverMode.Manual } } };

        Stops(Volume("v", "a", "b", SecondaryState.Stale)).ShouldBe("b is Stale: it misses acknowledged writes");
        Stops(Volume("v", "a", "", SecondaryState.None)).ShouldBe("there is no secondary");
        Stops(manual).ShouldBe("spec.failover.policy is Manual");
        Stops(Volume("v", "a", "gone")).ShouldBe("gone does not answer either");
        Stops(Volume("v", "gone", "a")).ShouldBe("its primary on gone does not serve");

        static string Stops(ReplicatedVolume volume)
        {
            VolumeLoss loss = LossForecast.Of("a", Nodes, [volume], [], null).Volumes.ShouldHaveSingleItem();
            (loss.Outcome, loss.RebuiltOn).ShouldBe((LossOutcome.Stops, null));
            return loss.Detail;
        }
    }

    [Fact]
    public void Without_a_control_plane_only_a_volume_whose_record_need_not_change_continues()
    {
        ReplicatedVolume[] volumes = [Volume("x", "a", "b"), Volume("y", "b", "a"), Volume("z", "b", "a", SecondaryState.Stale)];

        LossForecast.Of("a", Nodes, volumes, [], "etcd needs both of its members").Volumes.Select(v => (v.Outcome, v.RebuiltOn))
            .ShouldBe([(LossOutcome.Stops, null), (LossOutcome.Stops, null), (LossOutcome.Continues, null)]);
    }

    [Fact]
    public void The_spec_decides_on_a_rollback_and_on_the_rebuild()
    {
        ReplicatedVolume volume = Volume("v", "a", "b");
        FailoverSpec failover = new() { RecoveryPoint = RecoveryPoint.LastCheckpoint, ReplaceAfter = Duration.FromSeconds(0) };
        volume = volume with { Spec = volume.Spec with { Failover = failover } };

        VolumeLoss loss = LossForecast.Of("a", Nodes, [volume], [], null).Volumes[0];

        (loss.Outcome, loss.RebuiltOn, loss.NoRebuild).ShouldBe((LossOutcome.RollsBack, null, null));
    }

    [Fact]
    public void A_pod_on_the_node_is_named_although_its_copies_are_elsewhere()
    {
        ReplicatedVolume volume = Volume("v", "b", "c");
        volume = volume with { Status = volume.Status! with { Consumers = [new("a", 1, default)] } };

        VolumeLoss loss = LossForecast.Of("a", Nodes, [volume], [], null).Volumes.ShouldHaveSingleItem();

        (loss.Outcome, loss.Detail, loss.LosesPod).ShouldBe((LossOutcome.Continues, "b", true));
        LossForecast.Of("b", Nodes, [volume], [], null).Volumes[0].LosesPod.ShouldBeFalse();
    }

    [Theory]
    [InlineData("a", null, SecondaryState.InSync, LossOutcome.Reboots)]
    [InlineData("a", InstanceStage.Started, SecondaryState.InSync, LossOutcome.Reboots)]
    [InlineData("a", InstanceStage.InSync, SecondaryState.InSync, LossOutcome.FailsOver)]
    [InlineData("a", InstanceStage.InSync, SecondaryState.Syncing, LossOutcome.Stops)]
    [InlineData("b", InstanceStage.InSync, SecondaryState.InSync, LossOutcome.Continues)]
    public void A_vm_depends_on_its_secondary_and_on_each_disk(string dead, InstanceStage? stage, SecondaryState data, LossOutcome expected)
    {
        NodeLoss loss = LossForecast.Of(dead, Nodes, [Volume("root", "a", "b"), Volume("data", "a", "b", data)], [Vm(stage)], null);

        loss.Vms.ShouldHaveSingleItem().Outcome.ShouldBe(expected);
    }

    [Fact]
    public void Of_two_vms_that_do_not_fit_together_one_stops()
    {
        NodeFacts[] nodes = [Nodes[0], Nodes[1] with { VmRoom = new(2L << 30, 4000, 100, 100) }];
        ProtectedVirtualMachine[] vms = [Vm(null), Vm(null) with { Metadata = new() { Name = "vm2" } }];

        NodeLoss loss = LossForecast.Of("a", nodes, [Volume("root", "a", "b"), Volume("data", "a", "b")], vms, null);

        loss.Vms.Select(vm => vm.Outcome).ShouldBe([LossOutcome.Reboots, LossOutcome.Stops]);
        loss.Vms[1].Detail.ShouldBe("b has too little free memory after the other VMs that would move there");
    }

    [Fact]
    public void The_disks_of_a_vm_are_rebuilt_on_one_node()
    {
        ReplicatedVolume[] disks = [Volume("root", "a", "b"), Volume("data", "a", "b")];
        NodeFacts[] nodes = [Nodes[0], Nodes[1], Node("c", 100), Node("d", 100)];

        LossForecast.Of("a", nodes, disks, [], null).Volumes.Select(v => v.RebuiltOn).ShouldBeUnique();
        LossForecast.Of("a", nodes, disks, [Vm(null)], null).Volumes.Select(v => v.RebuiltOn).Distinct().Single().ShouldNotBeNull();
    }

    [Theory]
    [InlineData("a", SecondaryState.InSync, LossOutcome.FailsOver, "b")]
    [InlineData("b", SecondaryState.InSync, LossOutcome.Continues, "a")]
    [InlineData("c", SecondaryState.Stale, LossOutcome.Continues, "a")]
    public void Each_of_three_copies_is_rebuilt_on_a_fourth_node(string dead, SecondaryState third, LossOutcome outcome, string serving)
    {
        VolumeLoss loss = LossForecast.Of(dead, [.. Nodes, Node("d", 100)], [Three("v", third)], [], null).Volumes.ShouldHaveSingleItem();

        (loss.Outcome, loss.Detail, loss.RebuiltOn).ShouldBe((outcome, serving, "d"));
        LossForecast.Of(dead, Nodes, [Three("v", third)], [], null).Volumes.Single().NoRebuild.ShouldBe("there is no fourth node");
    }

    [Fact]
    public void A_vm_with_three_copies_reboots_on_the_node_that_answers_and_has_room()
    {
        ReplicatedVolume[] disks = [Three("root", SecondaryState.InSync), Three("data", SecondaryState.InSync)];

        foreach (NodeFacts b in new[] { Nodes[1] with { AgentAnswers = false }, Nodes[1] with { VmRoom = new(0, 0, 0, 0) } })
        {
            VmLoss loss = LossForecast.Of("a", [Nodes[0], b, Nodes[2]], disks, [Vm(null)], null).Vms.ShouldHaveSingleItem();
            (loss.Outcome, loss.Detail).ShouldBe((LossOutcome.Reboots, "c"));
        }
    }

    private static ReplicatedVolume Three(string name, SecondaryState third)
    {
        ReplicatedVolume pair = Volume(name, "a", "b");
        return pair with
        {
            Spec = pair.Spec with { Replicas = 3 },
            Status = pair.Status! with
            {
                OtherSecondaries = [new("c", third)],
                Replicas = [.. pair.Status.Replicas, Replica("c", Role.Secondary)],
            },
        };
    }

    private static NodeFacts Node(string name, long freeGiB) =>
        new(name) { AgentAnswers = true, Pools = new Dictionary<string, PoolFacts> { ["default"] = new(freeGiB << 30) } };

    private static ReplicatedVolume Volume(
        string name, string primary, string secondary, SecondaryState state = SecondaryState.InSync)
    {
        ReplicaStatus[] replicas = [Replica(primary, Role.Primary), Replica(secondary, Role.Secondary)];
        ReplicatedVolumeStatus status =
            new() { Term = 1, CurrentPrimary = primary, CurrentSecondary = secondary, SecondaryState = state, Replicas = replicas };
        return new() { Metadata = new() { Name = name, Uid = $"uid-{name}" }, Spec = new() { Size = new(10L << 30) }, Status = status };
    }

    private static ReplicaStatus Replica(string node, Role role) =>
        new() { Node = node, Role = role, State = "Running", Online = true, Term = 1 };

    private static ProtectedVirtualMachine Vm(InstanceStage? secondary) => new()
    {
        Metadata = new() { Name = "vm" },
        Spec = new() { Memory = new(1L << 30), Disks = [new() { Name = "a", Volume = "root" }, new() { Name = "b", Volume = "data" }] },
        Status = new()
        {
            Record = new()
            {
                Primary = new() { Node = "a", Token = 1 },
                Secondary = secondary is { } stage ? new() { Node = "b", Token = 2, Stage = stage } : null,
            },
        },
    };
}
