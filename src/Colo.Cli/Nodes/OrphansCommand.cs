using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Nodes;

internal static class OrphansCommand
{
    private static readonly Option<string?> Node = new("--node")
    {
        Description = "Only the copies on this node (default: all nodes)",
        HelpName = "NODE",
        Recursive = true,
    };

    private static readonly TextColumn<NodeOrphan>[] Columns =
    [
        new("UID", o => o.Copy.Uid),
        new("NODE", o => o.Node.Metadata.Name),
        new("POOL", o => o.Copy.Pool),
        new("SIZE", o => o.Copy.SizeBytes > 0 ? Documents.Size(o.Copy.SizeBytes) : "?"),
        new("STATE", o => o.Copy.State.ToString()),
        new("VOLUME", o => o.Copy.Name.Length > 0 ? $"{o.Copy.Namespace}/{o.Copy.Name}" : "?"),
    ];

    public static Command Create()
    {
        Argument<string[]> uids = new("uid") { Description = "UIDs from the list of orphans", Arity = ArgumentArity.OneOrMore };
        Command delete = new("delete", "Delete orphans and their data. This cannot be undone") { uids };
        Command command = new("orphans", "List or delete the copies that belong to no volume")
        {
            Node, Documents.Format, NodeClient.OperatorNamespace,
            Mode.ClusterRequest(delete, (cluster, parsed, token) => DeleteAsync(cluster, parsed, parsed.GetValue(uids)!, token)),
        };
        return Mode.ClusterReading(command, ListAsync);
    }

    private static async Task<int> ListAsync(ClusterConnection cluster, ParseResult parsed, CancellationToken token)
    {
        NodeClient client = new(cluster, parsed.GetValue(NodeClient.OperatorNamespace));
        IReadOnlyList<ColoNode> nodes = await client.ListAsync(parsed.GetValue(Node), token);
        await NodeOutput.WarnIfOutdatedAsync(cluster, nodes, token);
        NodeOrphan[] orphans = [.. NodeClient.OrphansOf(nodes).OrderBy(o => o.Copy.Uid, StringComparer.Ordinal)];
        IEnumerable<object> document = orphans.Select(o => new
        {
            o.Copy.Uid,
            Node = o.Node.Metadata.Name,
            o.Copy.Pool,
            o.Copy.SizeBytes,
            o.Copy.State,
            o.Copy.Namespace,
            o.Copy.Name,
        });
        if (!Documents.TryWrite(parsed.GetValue(Documents.Format), document))
        {
            TextTable.Write(orphans, Columns, "no orphans");
        }

        return ExitCode.Ok;
    }

    private static async Task<int> DeleteAsync(ClusterConnection cluster, ParseResult parsed, string[] uids, CancellationToken token)
    {
        NodeClient client = new(cluster, parsed.GetValue(NodeClient.OperatorNamespace));
        IReadOnlyList<NodeOrphan> orphans = NodeClient.OrphansOf(await client.ListAsync(parsed.GetValue(Node), token));
        if (uids.Except(orphans.Select(o => o.Copy.Uid), StringComparer.Ordinal).FirstOrDefault() is { } unknown)
        {
            throw new CommandException(
                ExitCode.Usage, $"'{unknown}' is not the UID of an orphan. Nothing was deleted. See `{CalledAs.Command} orphans`");
        }

        int code = ExitCode.Ok;
        foreach (IGrouping<ColoNode, string> node in orphans.Where(o => uids.Contains(o.Copy.Uid, StringComparer.Ordinal))
            .GroupBy(o => o.Node, o => o.Copy.Uid))
        {
            string[] requested = [.. node.Distinct(StringComparer.Ordinal)];
            ColoNodeStatus status = await client.RequestAsync(node.Key, requested, parsed.TimeoutOfRequest(), token);
            foreach (string uid in requested)
            {
                string copy = $"{uid} on {node.Key.Metadata.Name}";
                if (status.Answer!.Refusals.FirstOrDefault(r => r.Uid == uid) is { } refusal)
                {
                    await Console.Error.WriteLineAsync(Printable.Of($"{CalledAs.Command}: cannot delete {copy}: {refusal.Reason}"));
                    code = ExitCode.Failed;
                }
                else
                {
                    Console.WriteLine($"deleted {copy}");
                }
            }
        }

        return code;
    }
}
