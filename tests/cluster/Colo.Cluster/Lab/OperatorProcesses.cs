using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>The operators' processes. They are looked up in advance, so that the kill hits a short time window.</summary>
internal sealed class OperatorProcesses
{
    private readonly string[] pids;

    private OperatorProcesses(string[] pids) => this.pids = pids;

    public static async Task<OperatorProcesses> FindAsync(IEnumerable<Node> nodes)
    {
        List<string> pids = [];
        foreach (Node node in nodes)
        {
            pids.AddRange((await ClusterSettings.ScriptAsync("node.sh", "pids", node.Name, "colo-operator.dll"))
                .Split('\n', StringSplitOptions.RemoveEmptyEntries));
        }

        pids.ShouldNotBeEmpty("no operator runs");
        return new([.. pids]);
    }

    /// <summary>SIGKILL. The kubelets start them again.</summary>
    public Task KillAsync() => SignalAsync("KILL");

    public Task SignalAsync(string signal) => Tool.RunAsync("/bin/kill", [$"-{signal}", .. pids]);
}
