using System.CommandLine;
using System.Globalization;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Nodes;

internal static class NodesCommand
{
    private static readonly NodePool UnknownPool = new("-", 0, 0, 0, 0);

    private static readonly TextColumn<Row>[] Columns =
    [
        new("NODE", row => row.Node.Metadata.Name),
        new("STATE", row => StateOf(row.Node.Status, row.Pool)),
        new("POOL", row => row.Pool.Name),
        new("SIZE", row => Documents.Size(row.Pool.TotalBytes)),
        new("ROOM", row => Documents.Size(row.Pool.RoomBytes)),
        new("COPIES", row => row.Pool.Copies.ToString(CultureInfo.InvariantCulture)),
        new("ORPHANS", row => row.Node.Status.Orphans.Count(o => o.Pool == row.Pool.Name).ToString(CultureInfo.InvariantCulture)),
        new("SNAPSHOTS", row => Documents.Size(row.Pool.SnapshotBytes)),
        new("REPAIRED", row => row.Pool.RepairedBlocks?.ToString(CultureInfo.InvariantCulture) ?? "-"),
    ];

    private static readonly TextColumn<Row>[] WideColumns =
    [
        .. Columns,
        new("FREE", row => Documents.Size(row.Pool.FreeBytes)),
        new("MIN-FREE", row => row.Pool.MinFreeBytes is { } bytes ? Documents.Size(bytes) : "-"),
        new("RATIO", row => ((double?)row.Pool.CapacityBytes / row.Pool.TotalBytes ?? 1).ToString("0.##", CultureInfo.InvariantCulture)),
        new("LINKS", row => Links(row.Node.Status.Network)),
        new("FAULT", row => row.Pool.Fault ?? ""),
    ];

    private sealed record Row(ColoNode Node, NodePool Pool);

    public static Command Create()
    {
        Argument<string?> name = new("node") { Description = "Show only this node", Arity = ArgumentArity.ZeroOrOne };
        Command command = new("nodes", "Show the pools of each node, with their room and copies")
        {
            name, LossReport.IfDead, Documents.Format, NodeClient.OperatorNamespace,
        };
        return Mode.ClusterReading(command, async (cluster, parsed, token) =>
        {
            NodeClient client = new(cluster, parsed.GetValue(NodeClient.OperatorNamespace));
            IReadOnlyList<ColoNode> nodes = await client.ListAsync(parsed.GetValue(name), token);
            await NodeOutput.WarnIfOutdatedAsync(cluster, nodes, token);
            OutputFormat? format = parsed.GetValue(Documents.Format);
            if (parsed.GetValue(LossReport.IfDead))
            {
                await LossReport.WriteAsync(cluster, await client.ListAsync(null, token), parsed.GetValue(name), format, token);
            }
            else if (!Documents.TryWrite(format, new { ApiVersion = "v1", Kind = "List", Items = nodes }))
            {
                Row[] rows = [.. nodes.SelectMany(n => n.Status.Pools.DefaultIfEmpty(UnknownPool), (node, pool) => new Row(node, pool))];
                Terminal.Output.Write(TextTable.Of(rows, format == OutputFormat.Wide ? WideColumns : Columns));
                foreach (Row row in rows.Where(row => row.Pool.Overcommitted))
                {
                    await Console.Error.WriteLineAsync(Printable.Of(
                        $"The pool {row.Pool.Name} of {row.Node.Metadata.Name} is overcommitted: it can run full before its volumes do"));
                }

                foreach (ColoNode node in nodes.Where(node => node.Status.Online))
                {
                    foreach (Finding fault in NetworkFindings.Of(node.Status).Where(finding => finding.Result == CheckResult.Problem))
                    {
                        await Console.Error.WriteLineAsync(Printable.Of($"{node.Metadata.Name}: {fault.Message}"));
                    }
                }
            }

            return ExitCode.Ok;
        });
    }

    private static string Links(NodeNetwork? network) =>
        network is { Links: [_, ..] links } ? $"{links.Count(link => link.State == LinkState.Up)}/{links.Count}" : "-";

    /// <param name="pool">Null: the node's own state.</param>
    public static string StateOf(ColoNodeStatus node, NodePool? pool) => node switch
    {
        { Removed: true } => "Removed",
        { Online: false } => "Offline",
        _ when pool?.Fault is not null => "Faulted",
        { WithoutStorage: true } => "NoStorage",
        { Excluded: true } => "Excluded",
        { Cordoned: true } => "Cordoned",
        _ when pool?.IsBelowMinimum() == true => "LowSpace",
        _ => "Ready",
    };
}
