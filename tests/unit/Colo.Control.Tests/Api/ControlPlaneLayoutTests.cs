using Colo.Contracts;
using k8s.Models;

namespace Colo.Control.Tests.Api;

/// <summary>A layout lists the nodes a, b, c and so on. Each is its roles and its state, joined by "+".</summary>
public sealed class ControlPlaneLayoutTests
{
    private static readonly DateTimeOffset Now = new(2030, 1, 1, 12, 0, 0, TimeSpan.Zero);

    /// <param name="risks">One sign for each node: A is the only API server, E is etcd's majority, ? is unknown, and - is safe.</param>
    [Theory]
    [InlineData("managed", "worker worker worker", "???")]
    [InlineData("kubeadm", "api worker worker", "A--")]
    [InlineData("kubeadm", "master worker", "A-")]
    [InlineData("kubeadm", "api api worker", "??-")]
    [InlineData("kubeadm", "api+pod api+pod worker", "EE-")]
    [InlineData("kubeadm", "api api api", "---")]
    [InlineData("kubeadm", "api api api+down", "??-")]
    [InlineData("kubeadm", "api+pod api+pod api+pod+down", "EE-")]
    [InlineData("kubeadm", "api api+down", "A-")]
    [InlineData("k3s", "api", "A")]
    [InlineData("k3s", "api worker", "A-")]
    [InlineData("k3s", "api api", "--")]
    [InlineData("k3s", "api+etcd api+etcd", "EE")]
    [InlineData("k3s", "api+etcd api+etcd etcd", "---")]
    [InlineData("k3s", "api+etcd etcd etcd", "A--")]
    [InlineData("k3s", "api api etcd", "--E")]
    [InlineData("rke2", "api api", "--")]
    [InlineData("rke2", "api+etcd api+etcd api+etcd", "---")]
    [InlineData("talos", "api api worker", "EE-")]
    [InlineData("talos", "api api api", "---")]
    [InlineData("openshift", "master", "A")]
    [InlineData("openshift", "master master", "??")]
    [InlineData("openshift", "master master arbiter", "---")]
    [InlineData("openshift", "master master arbiter+down", "EE-")]
    [InlineData("openshift", "master master master+down worker", "EE--")]
    [InlineData("k0s", "api worker", "?-")]
    [InlineData("k0s", "api api api", "---")]
    [InlineData("microk8s", "microk8s worker", "A-")]
    [InlineData("microk8s", "microk8s microk8s", "??")]
    [InlineData("microk8s", "microk8s microk8s microk8s", "---")]
    public void The_risk_of_each_node_follows_from_what_its_distribution_shows(string distribution, string nodes, string risks) =>
        Risks(distribution, nodes).ShouldBe(risks);

    [Theory]
    [InlineData("api+etcd api+etcd api+etcd+rebooting", "---")]
    [InlineData("api+etcd api+etcd api+etcd+unready", "---")]
    [InlineData("api+etcd api+etcd api+etcd+down", "EE-")]
    [InlineData("api+etcd api+etcd api+etcd etcd+down", "EEE-")]
    [InlineData("api+etcd api+etcd api+etcd etcd etcd+down", "-----")]
    [InlineData("api+etcd api+etcd api+etcd worker+down", "----")]
    public void Only_a_member_that_has_been_silent_for_long_is_missing_from_the_majority(string nodes, string risks) =>
        Risks("k3s", nodes).ShouldBe(risks);

    [Fact]
    public void Nodes_that_show_less_than_a_majority_prove_nothing() => Risks("k3s", "api api etcd etcd+down").ShouldBe("--?-");

    [Theory]
    [InlineData("api worker", "False", "OnlyApiServer", "stops if a fails, because only one API server runs. ")]
    [InlineData("api+etcd api+etcd", "False", "EtcdMajority", "stops if a or b fails, because etcd needs both of its members. ")]
    [InlineData("etcd api+etcd", "False", "OnlyApiServer", "a or b fails, because etcd needs both of its members and only one API server")]
    [InlineData("api+etcd api+etcd etcd+down", "False", "EtcdMajority", "because etcd needs 2 of its 3 members and c is down. ")]
    [InlineData("worker worker api", "True", "NoCriticalNode", "continues if a or b fails")]
    [InlineData("worker worker", "Unknown", "LayoutUnknown", "do not show")]
    public void The_condition_names_the_critical_nodes_whichever_is_primary(string nodes, string status, string reason, string text)
    {
        ControlPlaneLayout layout = Layout("k3s", nodes);

        VolumeCondition condition = layout.ConditionOf(["a", "b"]);

        (condition.Status, condition.Reason).ShouldBe((status, reason));
        condition.Message.ShouldContain(text);
        layout.ConditionOf(["b", "a"]).ShouldBe(condition);
    }

    private static string Risks(string distribution, string nodes)
    {
        ControlPlaneLayout layout = Layout(distribution, nodes);
        return string.Concat(nodes.Split(' ').Select((_, index) => layout.RiskOf(Name(index)) switch
        {
            ControlPlaneRisk.OnlyApiServer => 'A',
            ControlPlaneRisk.EtcdMajority => 'E',
            ControlPlaneRisk.LayoutUnknown => '?',
            _ => '-',
        }));
    }

    private static ControlPlaneLayout Layout(string distribution, string nodes)
    {
        (string Name, string[] Marks)[] all = [.. nodes.Split(' ').Select((node, index) => (Name(index), node.Split('+')))];
        return new(
            all.Select(node => Node(distribution, node.Name, node.Marks)), Now,
            [.. all.Where(node => node.Marks.Contains("pod")).Select(node => node.Name)]);
    }

    private static string Name(int index) => $"{(char)('a' + index)}";

    private static V1Node Node(string distribution, string name, string[] marks)
    {
        IEnumerable<string?> labels = marks.Select(mark => mark switch
        {
            "api" => "node-role.kubernetes.io/control-plane",
            "master" or "etcd" or "arbiter" or "worker" => $"node-role.kubernetes.io/{mark}",
            "microk8s" => "node.kubernetes.io/microk8s-controlplane",
            _ => null,
        }).Append(distribution switch
        {
            "openshift" => "node.openshift.io/os_id",
            "k0s" when marks[0] == "api" => "node.k0sproject.io/role",
            _ => null,
        });
        TimeSpan age = marks[^1] == "rebooting" ? ControlPlaneLayout.DownAfter - TimeSpan.FromSeconds(1) : ControlPlaneLayout.DownAfter;
        string ready = marks[^1] switch { "down" or "rebooting" => "Unknown", "unready" => "False", _ => "True" };
        return new()
        {
            Metadata = new() { Name = name, Labels = labels.OfType<string>().ToDictionary(label => label, _ => "") },
            Status = new()
            {
                Conditions = [new() { Type = "Ready", Status = ready, LastTransitionTime = (Now - age).UtcDateTime }],
                NodeInfo = new()
                {
                    KubeletVersion = "v1.34.3" + distribution switch { "k3s" => "+k3s1", "rke2" => "+rke2r1", "k0s" => "+k0s", _ => "" },
                    OsImage = distribution == "talos" ? "Talos (v1.11.0)" : "Debian GNU/Linux 13 (trixie)",
                },
            },
        };
    }
}
