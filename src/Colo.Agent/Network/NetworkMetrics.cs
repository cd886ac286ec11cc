using Colo.Agent.Options;
using Colo.Contracts;
using Prometheus;

namespace Colo.Agent.Network;

/// <summary>A node without a replication network exports none of these.</summary>
public sealed class NetworkMetrics(AgentOptions options, ReplicationNetwork network, CollectorRegistry registry)
{
    private readonly Gauge faulted = Prometheus.Metrics.WithCustomRegistry(registry).CreateGauge(
        "colo_replication_network_faulted", "1 if the node has no usable address in its replication network", "node");

    private readonly Gauge links = Prometheus.Metrics.WithCustomRegistry(registry).CreateGauge(
        "colo_replication_network_links",
        "links to running agents in the replication network, by state: Testing, Up, NoAnswer, DropsLargePackets or Lossy",
        "node",
        "state");

    public void Register() => registry.AddBeforeCollectCallback(Copy);

    private void Copy()
    {
        NetworkReport? report = network.Report;
        Set(faulted, report is null ? null : Math.Sign(report.Fault.Length), options.NodeName);
        foreach (LinkState state in Enum.GetValues<LinkState>())
        {
            Set(links, report?.Links.Count(link => link.State == state), options.NodeName, state.ToString());
        }
    }

    private static void Set(Gauge gauge, int? value, params string[] labels)
    {
        if (value is { } known)
        {
            gauge.WithLabels(labels).Set(known);
        }
        else
        {
            gauge.RemoveLabelled(labels);
        }
    }
}
