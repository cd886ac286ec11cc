using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>Opens the fronts of this node, at most one for each volume.</summary>
public sealed class VolumeFronts(AgentOptions options, RecordStores records, PrimaryLinks links, FrontReports reports, ILoggerFactory logs)
    : IVolumeFronts
{
    private readonly Lock guard = new();
    private readonly Dictionary<string, VolumeFront> fronts = new(StringComparer.Ordinal);

    public IVolumeFront Open(FrontSpec spec)
    {
        FrontRecord record = records.Of(spec, options.ArbiterDirectory);
        lock (guard)
        {
            foreach (string disposed in fronts.Where(f => f.Value.IsDisposed).Select(f => f.Key).ToList())
            {
                fronts.Remove(disposed);
            }

            if (fronts.ContainsKey(spec.Uid))
            {
                throw new InvalidOperationException($"volume {spec.Namespace}/{spec.Name} is already open on node {options.NodeName}");
            }

            // A resumed front was counted when it was new.
            if (spec.Token == 0 && fronts.Count >= NodeStatus.MaxFronts)
            {
                throw new TooManyFrontsException(
                    $"Node {options.NodeName} already uses or waits for {NodeStatus.MaxFronts} volumes, which is its limit.");
            }

            FrontNode node = new(options.NodeName, links.OpenAsync, reports, TimeProvider.System, logs.CreateLogger<VolumeFront>());
            return fronts[spec.Uid] = VolumeFront.Start(spec, record, node);
        }
    }
}
