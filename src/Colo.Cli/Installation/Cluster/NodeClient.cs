using System.CommandLine;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

internal sealed record NodeOrphan(ColoNode Node, Orphan Copy);

/// <summary>Reads the ColoNodes that the operator publishes, and sends requests through them.</summary>
/// <param name="operatorNamespace">Null: all installations.</param>
internal sealed class NodeClient(ClusterConnection cluster, string? operatorNamespace = null)
{
    /// <summary>Not a field, so that --help does not load the JSON serializer.</summary>
    public static ResourceType<ColoNode> Type =>
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ColoNode.Plural, VolumeDocument.JsonOptions);

    public static readonly Option<string?> OperatorNamespace = new("--operator-namespace")
    {
        Description = "Namespace of the operator (default: look in all namespaces)",
        HelpName = "NS",
        Recursive = true,
    };

    private static readonly TimeSpan AnswerPoll = TimeSpan.FromMilliseconds(250);

    private readonly ResourceClient<ColoNode> objects = cluster.Of(Type);

    /// <summary>The operator's namespace, if the user has named it. The context's namespace is usually that of a workload.</summary>
    public static string? NamespaceOf(ParseResult parsed) =>
        (parsed.GetValue(OperatorNamespace) ?? parsed.GetValue(ClusterOptions.Namespace)) is { Length: > 0 } name ? name : null;

    public static IReadOnlyList<NodeOrphan> OrphansOf(IEnumerable<ColoNode> nodes) =>
        [.. nodes.SelectMany(node => node.Status.Orphans, (node, copy) => new NodeOrphan(node, copy))];

    /// <summary>Returns at least one node. With <paramref name="name"/>, it returns only that node.</summary>
    public async Task<IReadOnlyList<ColoNode>> ListAsync(string? name, CancellationToken token)
    {
        ResourceList<ColoNode> list = await ExplainedAsync(() => objects.ListAsync(new() { Namespace = operatorNamespace }, token));
        if (list.Unreadable is [var first, ..])
        {
            throw new CommandException(ExitCode.Failed, $"this version of coloctl cannot read the ColoNode {first.Key}: {first.Reason}");
        }

        if (list.Items.Count == 0)
        {
            throw new CommandException(ExitCode.NotRunning, "no node is published. Check that the operator and the agents run");
        }

        ColoNode[] nodes = [.. list.Items.Where(n => name is null || n.Key.Name == name).Select(n => n.Value)];
        return nodes.Length > 0
            ? nodes
            : throw new CommandException(ExitCode.Usage, $"no node '{name}' has an agent. See `{CalledAs.Command} nodes`");
    }

    /// <summary>Waits until the operator has deleted or refused these orphans, and has read the node's pools again.</summary>
    /// <returns>The new status, with the answer.</returns>
    public async Task<ColoNodeStatus> RequestAsync(
        ColoNode node, IReadOnlyList<string> deleteOrphans, TimeSpan timeout, CancellationToken token)
    {
        ObjectKey key = new(node.Metadata.Namespace, node.Metadata.Name);
        NodeRequest request = new(Guid.NewGuid().ToString("N"), node.Status.Leader, deleteOrphans);
        OperatorLease lease = await OperatorLease.LookAsync(cluster, token);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            return await ExplainedAsync(() => SendAsync(key, request, limit.Token));
        }
        catch (OperationCanceledException)
        {
            string fate = await WithdrawAsync(key, request) ? "The request is withdrawn" : "The request could not be withdrawn";
            if (token.IsCancellationRequested)
            {
                throw new CommandException(ExitCode.Failed, $"interrupted. {fate}");
            }

            (bool? runs, string sentence) = await lease.EvaluateAsync(token);
            throw new CommandException(
                runs == false ? ExitCode.NotRunning : ExitCode.TimedOut,
                $"no answer about {key.Name} within {new Duration(timeout)}: {sentence}. {fate}");
        }
    }

    private async Task<ColoNodeStatus> SendAsync(ObjectKey key, NodeRequest request, CancellationToken token)
    {
        JsonObject patch = new() { ["request"] = JsonSerializer.SerializeToNode(request, VolumeDocument.JsonOptions) };
        ColoNode? node = (await objects.MergePatchAsync(key, patch, subresource: null, token)).Value;
        while (node?.Request?.Id == request.Id)
        {
            await Task.Delay(AnswerPoll, token);
            node = (await objects.FindAsync(key, token))?.Value;
        }

        return node?.Status.Answer?.Id == request.Id
            ? node.Status
            : throw new CommandException(ExitCode.Failed, $"the request about {key.Name} was replaced or removed. Repeat the command");
    }

    private async Task<bool> WithdrawAsync(ObjectKey key, NodeRequest request)
    {
        JsonArray patch =
        [
            new JsonObject { ["op"] = "test", ["path"] = "/request/id", ["value"] = request.Id },
            new JsonObject { ["op"] = "remove", ["path"] = "/request" },
        ];
        try
        {
            await objects.JsonPatchAsync(key, patch, subresource: null, CancellationToken.None);
            return true;
        }
        catch (ApiException)
        {
            return false;
        }
    }

    private Task<T> ExplainedAsync<T>(Func<Task<T>> call) => ClusterFault.ExplainedAsync(cluster, call, e => e.Kind == ApiErrorKind.NotFound
        ? new(ExitCode.NotRunning, $"{ColoNode.Plural}.{ReplicatedVolume.Group} not found. Install or upgrade the chart colo-operator")
        : null);
}
