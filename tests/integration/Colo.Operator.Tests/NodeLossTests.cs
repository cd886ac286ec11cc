using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.LostNodes;
using Colo.Testing;

namespace Colo.Operator.Tests;

public sealed class NodeLossTests
{
    private static readonly NodeHeartbeats Alive = Node("alive", agent: 0, kubelet: 1);

    [Theory]
    [InlineData(3, 13, 13, true)]
    [InlineData(119, 12, 600, false)]
    [InlineData(2, 600, 600, false)]
    [InlineData(600, 600, 12, false)]
    public void A_node_is_lost_at_once_only_if_agent_and_kubelet_are_silent_while_the_API_server_works(
        int agent, int kubelet, int apiWorksFor, bool isLost) =>
        NodeLoss.Lost([Alive, Node("x", agent, kubelet)], TimeSpan.FromSeconds(apiWorksFor)).Count().ShouldBe(isLost ? 1 : 0);

    [Theory]
    [InlineData(4, 4, 2, 4, true)]
    [InlineData(3, 4, 2, 4, false), InlineData(4, 3, 2, 4, false), InlineData(4, 4, 1, 4, false), InlineData(4, 4, 2, 3, false)]
    public void A_machine_that_answers_nothing_is_lost_before_its_kubelet_is_overdue(
        int agent, int kubelet, int probes, int apiWorksFor, bool isLost)
    {
        NodeHeartbeats node = Node("x", agent, kubelet) with { UnansweredProbes = probes };

        NodeLoss.Lost([Alive, node], TimeSpan.FromSeconds(apiWorksFor)).Any(lost => !NodeLoss.IsBack(lost)).ShouldBe(isLost);
    }

    [Fact]
    public void The_first_of_most_machines_that_fall_silent_together_is_not_lost() => NodeLoss.Lost(
        [Alive, Node("x", 4, 4) with { UnansweredProbes = 2 }, Node("y", 3, 3) with { UnansweredProbes = 1 }], TimeSpan.FromHours(1))
        .ShouldBeEmpty();

    [Fact]
    public async Task A_machine_answers_a_probe_by_refusing_it()
    {
        MachineProbes probes = new(TimeProvider.System);
        using Socket full = new(SocketType.Stream, ProtocolType.Tcp);
        full.Bind(new IPEndPoint(IPAddress.Loopback, 0));
        string address = $"127.0.0.1:{((IPEndPoint)full.LocalEndPoint!).Port}";

        // Linux drops the requests for a listener whose queue is full.
        full.Listen(0);
        await Eventually.TrueAsync(() => probes.Unanswered("x", address, TimeSpan.MaxValue) >= 2, "the probes get no answer");
        probes.Unanswered("x", address, silentFor: TimeSpan.Zero).ShouldBe(0, "the node has renewed a Lease since");
        full.Dispose();

        await Eventually.TrueAsync(() => probes.Unanswered("x", address, TimeSpan.MaxValue) == 0, "the port is closed");
    }

    [Fact]
    public void A_living_node_is_lost_if_its_agent_stays_away_while_most_others_run()
    {
        NodeHeartbeats away = Node("x", agent: 120, kubelet: 1);

        NodeLoss.Lost([Alive, away], TimeSpan.FromHours(1)).ShouldBe([away]);
        NodeLoss.IsBack(away).ShouldBeFalse();
        NodeLoss.Lost([Alive, away], apiWorksFor: TimeSpan.FromSeconds(29)).ShouldBeEmpty();
        NodeLoss.Lost([Alive, away, Node("y", agent: 10, kubelet: 1)], TimeSpan.FromHours(1)).ShouldBeEmpty();
    }

    [Fact]
    public void A_node_without_a_kubelets_Lease_is_never_lost() =>
        NodeLoss.Lost([Alive, new("x", TimeSpan.FromHours(1), null)], TimeSpan.FromHours(1)).ShouldBeEmpty();

    [Fact]
    public void No_node_is_lost_while_most_nodes_are_silent() =>
        NodeLoss.Lost([Alive, Node("x", 60, 60), Node("y", 20, 20)], TimeSpan.FromHours(1)).ShouldBeEmpty();

    [Fact]
    public void A_node_that_a_reachable_primary_has_lost_is_lost_even_if_most_nodes_are_silent() =>
        NodeLoss.Lost([Alive, Node("x", 60, 60) with { IsLostToPrimary = true }, Node("y", 20, 20)], TimeSpan.FromHours(1))
            .ShouldHaveSingleItem().Node.ShouldBe("x");

    [Fact]
    public void A_living_node_whose_agent_was_removed_does_not_count_as_silent() =>
        NodeLoss.Lost([Alive, Node("x", 60, 60), Node("y", 600, 1)], TimeSpan.FromHours(1)).ShouldHaveSingleItem().Node.ShouldBe("x");

    [Fact]
    public void A_node_is_back_only_after_a_heartbeat()
    {
        NodeHeartbeats renewed = Node("x", agent: 60, kubelet: 1);

        NodeLoss.IsBack(Node("x", agent: 0, kubelet: 60)).ShouldBeTrue();
        NodeLoss.IsBack(renewed).ShouldBeTrue();
        NodeLoss.IsBack(renewed with { Kubelet = renewed.Kubelet! with { WasRenewed = false } }).ShouldBeFalse();
        NodeLoss.IsBack(Node("x", agent: 60, kubelet: 60)).ShouldBeFalse();
    }

    [Fact]
    public void An_outage_of_the_API_server_does_not_count_as_time_in_which_it_worked()
    {
        Clock clock = new();
        UnbrokenHeartbeats renewals = new(clock);
        renewals.Add();
        clock.Seconds = 2;
        renewals.Add();
        renewals.Duration.ShouldBe(TimeSpan.FromSeconds(2));

        clock.Seconds = 6;
        renewals.Duration.ShouldBe(TimeSpan.Zero);
        renewals.Add();
        renewals.Duration.ShouldBe(TimeSpan.Zero);
    }

    [Theory]
    [InlineData("StatefulSet", true)]
    [InlineData("DaemonSet", false)]
    [InlineData(null, false)]
    public void Only_a_pod_that_a_controller_starts_elsewhere_may_be_deleted(string? controller, bool mayMove) =>
        (PodMobility.Obstacle(Pod(controller, new())) is null).ShouldBe(mayMove);

    /// <summary>A virt-launcher pod belongs to its VirtualMachineInstance, and owns the pod of its hotplugged disks.</summary>
    [Theory]
    [InlineData("VirtualMachineInstance")]
    [InlineData("Pod")]
    public void The_pods_of_a_KubeVirt_VM_may_be_deleted(string controller)
    {
        string[] sources = ["persistentVolumeClaim", "emptyDir", "image", "secret", "configMap", "downwardAPI", "projected", "hostPath"];
        PodSpec spec = new()
        {
            Tolerations = [new("node.kubernetes.io/unreachable", "NoExecute"), new("node.kubernetes.io/unschedulable", "NoSchedule")],
            Volumes = [.. sources.Select(source => new JsonObject { ["name"] = source, [source] = new JsonObject() })],
        };

        PodMobility.Obstacle(Pod(controller, spec)).ShouldBeNull();
    }

    [Fact]
    public void A_pod_stays_if_it_tolerates_the_taint_or_has_an_attached_volume()
    {
        PodSpec usual = new()
        {
            Tolerations = [new("node.kubernetes.io/unreachable", "NoExecute")],
            Volumes = [new() { ["name"] = "token", ["projected"] = new JsonObject() }],
        };
        PodSpec attached = usual with { Volumes = [new() { ["name"] = "lun", ["iscsi"] = new JsonObject() }] };
        PodSpec tolerant = usual with { Tolerations = [new(Key: null, Effect: null)] };

        PodMobility.Obstacle(Pod("StatefulSet", usual)).ShouldBeNull();
        PodMobility.Obstacle(Pod("StatefulSet", attached)).ShouldNotBeNull().ShouldContain("lun");
        PodMobility.Obstacle(Pod("StatefulSet", tolerant)).ShouldNotBeNull().ShouldContain("tolerates");
    }

    private static NodeHeartbeats Node(string name, int agent, int kubelet) =>
        new(name, TimeSpan.FromSeconds(agent), new("1", TimeSpan.FromSeconds(40), TimeSpan.FromSeconds(kubelet), WasRenewed: true));

    private static Resource<Pod> Pod(string? controller, PodSpec spec) => new(
        new()
        {
            Name = "db-0",
            OwnerReferences =
                controller is null ? null : [new() { ApiVersion = "v1", Kind = controller, Name = "n", Uid = "u", Controller = true }],
        },
        new(spec));

    private sealed class Clock : TimeProvider
    {
        public long Seconds { get; set; }

        public override long TimestampFrequency => 1;

        public override long GetTimestamp() => Seconds;
    }
}
