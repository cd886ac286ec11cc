using System.Globalization;
using System.Text.Json.Nodes;

namespace Colo.Cluster.Lab;

/// <summary>The layout of docs/two-servers.md: node1 and node2 hold the copies and share a direct link. Disposing it ends that.</summary>
internal sealed class TwoServers(KubeCluster cluster) : IAsyncDisposable
{
    private static readonly PageSections Recipe = new("../two-servers.md", $"CHART={ClusterSettings.Chart}");

    public Node First => cluster.Nodes[0];

    public Node Second => cluster.Nodes[1];

    public Node Third => cluster.Nodes[2];

    public async Task ApplyAsync()
    {
        await Recipe.RunAsync("1. Label the storage nodes");
        await Recipe.RunAsync("2. Set the values");
        await KubeCluster.RunAsync("kubectl", "rollout", "status", "deployment/colo-operator");
        await cluster.HealthyAsync();
        await WaitForLinkAsync("Up");
        TestContext.Current.TestOutputHelper?.WriteLine(await Recipe.RunAsync("3. Check"));
    }

    /// <summary>Gives the third node the leading operator and etcd's leader.</summary>
    public async Task LeadOnThirdAsync()
    {
        await Third.LeadEtcdAsync();
        await Poll.UntilAsync("the third node leads", async () =>
        {
            Node? leader = await cluster.LeaderAsync();
            IReadOnlyList<Pod> pods = await cluster.PodsAsync("operator");
            if (leader != Third && pods.All(pod => pod.IsReady) && pods.FirstOrDefault(pod => pod.Node == leader?.Name) is { } leading)
            {
                await KubeCluster.RunAsync("kubectl", "delete", "pod", leading.Name);
            }

            return leader == Third ? null : $"{leader}";
        });
    }

    /// <summary>Waits until the second node reports this state of its link to the first.</summary>
    public Task WaitForLinkAsync(string state) => Poll.UntilAsync($"the link is {state}", async () =>
        await NetworkOfAsync(Second) is var network && (string?)network?["links"]?.AsArray().FirstOrDefault()?["state"] == state
            ? null
            : $"{network}");

    public async Task<JsonNode?> NetworkOfAsync(Node node) =>
        (await cluster.Kubectl.JsonAsync("-n", ClusterSettings.Namespace, "get", "colonodes", node.Name))["status"]!["network"];

    /// <summary>
    /// Returns the link's share of the bytes that the two servers send to each other during the action. The rest includes the traffic of
    /// their etcd members and of Kubernetes.
    /// </summary>
    public async Task<double> ShareOfLinkAsync(string what, Func<Task> action)
    {
        await Task.WhenAll(StartCountingAsync(First, Second), StartCountingAsync(Second, First));
        await action();
        long[] counts = [.. await CountsAsync(First), .. await CountsAsync(Second)];
        (long link, long usual) = (counts[0] + counts[2], counts[1] + counts[3]);
        double share = (double)link / (link + usual);
        Measurements.Add(string.Create(CultureInfo.InvariantCulture, $"{what}: {share:P1} of {(link + usual) >> 20} MiB on the link"));
        return share;
    }

    public async ValueTask DisposeAsync()
    {
        await cluster.Kubectl.OutputAsync("annotate", "nodes", "--all", "colo.dev/replication-network-");
        await Recipe.RunAsync("Undo it");
        await cluster.Kubectl.OutputAsync("label", "nodes", "--all", "colo.dev/storage-");
        await Poll.UntilAsync("the agents have removed their rules", async () =>
            await First.ShellAsync("ip rule") is var rules && rules.Contains("9544", StringComparison.Ordinal) ? rules : null);
    }

    private static Task<string> StartCountingAsync(Node node, Node other) => node.ShellAsync(
        $$"""
        iptables -w -t mangle -N COUNT 2>/dev/null && iptables -w -t mangle -A POSTROUTING -j COUNT
        iptables -w -t mangle -F COUNT && iptables -w -t mangle -A COUNT -o eth2 &&
          iptables -w -t mangle -A COUNT -o eth0 -d {{other.Address}},10.244.{{other.Name[^1]}}.0/24
        """);

    /// <returns>The bytes on the link, and those on the usual network.</returns>
    private static async Task<long[]> CountsAsync(Node node)
    {
        long[] bytes =
        [
            .. (await node.ShellAsync("iptables -w -t mangle -L COUNT -nvx | awk 'NR > 2 { print $2 }'"))
                .Split('\n', StringSplitOptions.RemoveEmptyEntries).Select(text => long.Parse(text, CultureInfo.InvariantCulture)),
        ];
        return [bytes[0], bytes[1..].Sum()];
    }
}
