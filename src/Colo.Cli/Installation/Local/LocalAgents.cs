using Colo.Control;

namespace Colo.Cli.Installation.Local;

/// <summary>The connections to the agents of an installation.</summary>
internal sealed class LocalAgents(LocalLayout layout, LocalState state) : IDisposable
{
    private readonly Dictionary<string, AgentConnection> all =
        state.Nodes.ToDictionary(node => node, node => new AgentConnection("unix:" + layout.AgentSocket(node)), StringComparer.Ordinal);

    public PolledAgents Polled() => new(all, TimeProvider.System);

    public void Dispose() => all.Values.ToList().ForEach(agent => agent.Dispose());
}
