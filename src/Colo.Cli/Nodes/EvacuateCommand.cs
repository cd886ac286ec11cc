using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Nodes;

internal static class EvacuateCommand
{
    private const string ExcludedLabel = "colo.dev/excluded";

    private static readonly Argument<string> Node = new("node") { Description = "The node's name" };
    private static readonly Option<bool> Undo =
        new("--undo") { Description = "Let the node hold copies again. Moved copies do not return" };

    public static Command Create()
    {
        Command command = new("evacuate", "Move all copies off a node, and wait until it is safe to remove. There is no default timeout")
        {
            Node, Undo, WaitOptions.Wait, NodeClient.OperatorNamespace,
        };
        return Mode.ClusterRequest(command, RunAsync);
    }

    private static async Task<int> RunAsync(ClusterConnection cluster, ParseResult parsed, CancellationToken token)
    {
        string name = parsed.GetValue(Node)!;
        if (name.Length == 0 || !char.IsAsciiLetterOrDigit(name[0]))
        {
            throw new CommandException(ExitCode.Usage, $"'{name}' is not a valid node name");
        }

        if (parsed.GetValue(Undo))
        {
            await LabelAsync(cluster, name, value: null, token);
            Console.WriteLine($"{name} may hold copies again");
            return ExitCode.Ok;
        }

        NodeClient nodes = new(cluster, parsed.GetValue(NodeClient.OperatorNamespace));
        if (await nodes.ListAsync(name, token) is not [_])
        {
            throw new CommandException(ExitCode.Usage, $"several installations use {name}. Choose one with --operator-namespace");
        }

        await LabelAsync(cluster, name, "true", token);
        Console.WriteLine($"{name} is excluded. To undo that: {CalledAs.Command} evacuate {name} --undo");
        if (!parsed.GetValue(WaitOptions.Wait))
        {
            return ExitCode.Ok;
        }

        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(parsed.GivenTimeout() ?? Timeout.InfiniteTimeSpan);
        try
        {
            return await new Evacuation(new(cluster), nodes, await Claims.ReadAsync(cluster, limit.Token), name).FollowAsync(limit.Token);
        }
        catch (Exception e) when (e is OperationCanceledException or CommandException && limit.IsCancellationRequested)
        {
            throw new CommandException(
                token.IsCancellationRequested ? ExitCode.Failed : ExitCode.TimedOut,
                $"do not remove {name} yet. The evacuation continues. Repeat the command to follow it");
        }
    }

    private static Task<Resource<V1Node>> LabelAsync(ClusterConnection cluster, string name, string? value, CancellationToken token)
    {
        JsonObject patch = new() { ["metadata"] = new JsonObject { ["labels"] = new JsonObject { [ExcludedLabel] = value } } };
        return ClusterFault.ExplainedAsync(
            cluster, () => cluster.Of(ResourceTypes.Nodes).MergePatchAsync(new("", name), patch, subresource: null, token),
            e => e.Kind == ApiErrorKind.NotFound ? new(ExitCode.Usage, $"the cluster has no Node '{name}'") : null);
    }
}
