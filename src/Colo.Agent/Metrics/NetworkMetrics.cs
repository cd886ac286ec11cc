using Colo.Agent.Network;
using Colo.Agent.Options;
using Colo.Contracts;
using Prometheus;

namespace Colo.Agent.Metrics;

/// <summary>A node without a replication network exports none of these.</summary>
public sealed class NetworkMetrics(AgentOptions options, ReplicationNetwork network, CollectorRegistry registry)
{
    public void Register()
    {
        MetricFactory make = Prometheus.Metrics.WithCustomRegistry(registry);
        GaugeTable<NetworkReport?> ofNode = new(make);
        GaugeTable<LinkState> ofState = new(make);
        ofNode.CreateGauge(
            "colo_replication_network_faulted", "1 if the node has no usable address in its replication network", ["node"],
            report => report is null ? null : Math.Sign(report.Fault.Length));
        ofState.CreateGauge(
            "colo_replication_network_links",
            "links to running agents in the replication network, by state: Testing, Up, NoAnswer, DropsLargePackets or Lossy",
            ["node", "state"],
            state => network.Report?.Links.Count(link => link.State == state));
        registry.AddBeforeCollectCallback(() =>
        {
            ofNode.Copy(network.Report, options.NodeName);
            Array.ForEach(Enum.GetValues<LinkState>(), state => ofState.Copy(state, options.NodeName, state.ToString()));
        });
    }
}
