using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class ClusterSnapshotCommands
{
    public static Command Create() => new("snapshot", "Take snapshots of volumes, claims and VMs, and return to them")
    {
        TakeCommand.Create(), List(), Delete(), RevertCommand.Create(), RestoreCommand.Create(), ExportCommand.Create(),
    };

    public static TimeSpan TimeoutOfCopy(this ParseResult parsed) =>
        parsed.GetValue(WaitOptions.Timeout)?.Value ?? SnapshotOptions.CopyTimeout;

    /// <returns>Null while the API server is unreachable, because it may recover before the timeout.</returns>
    public static async Task<ReplicatedVolumeStatus?> TryReadStatusAsync(
        this VolumeClient volumes, string @namespace, string name, CancellationToken token)
    {
        try
        {
            return (await volumes.FindAsync(@namespace, name, token))?.Status
                ?? throw new CommandException(ExitCode.Failed, $"the volume {@namespace}/{name} was deleted");
        }
        catch (CommandException e) when (e.Code == ExitCode.NotRunning)
        {
            return null;
        }
    }

    private static Command List()
    {
        Argument<string?> volume = new("volume")
        {
            Description = "Show only the snapshots of this volume or claim",
            Arity = ArgumentArity.ZeroOrOne,
            CompletionSources = { VolumeNames.Complete },
        };
        Command command = new("list", "Show the snapshots, oldest first") { volume, Documents.Format, ClusterOptions.AllNamespaces };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfReading());
            string? scope = parsed.GetValue(ClusterOptions.AllNamespaces) ? null : cluster.Namespace, name = parsed.GetValue(volume);
            SnapshotRow[] rows = [.. (await new SnapshotClient(cluster).ListAsync(scope, token)).Where(row => row.IsOf(name))];
            string place = scope is null ? "" : $" in namespace '{scope}' (-A shows all namespaces)";
            SnapshotTable.Write(rows, namespaces: scope is null, parsed.GetValue(Documents.Format), $"no snapshots{place}");
        });
        return command.OnCluster();
    }

    private static Command Delete()
    {
        Command command = new("delete", "Delete a snapshot. Its backup can be imported for 7 more days, and that of an imported one stays")
        {
            SnapshotOptions.Snapshot, WaitOptions.Wait,
        };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(WaitOptions.ReadTimeout);
            SnapshotClient client = new(cluster);
            IReadOnlyList<SnapshotRow> rows = await client.NamedAsync(parsed.GetValue(SnapshotOptions.Snapshot)!, token);
            SnapshotRow[] ofClaims = [.. rows.Where(row => row.Claim is not null)];
            if (ofClaims.Length > 0 && await StandardSnapshots.FindAsync(cluster, token) is { } standard)
            {
                await Task.WhenAll(ofClaims.Select(row => standard.RequireDeletableAsync(row, token)));
                await Task.WhenAll(ofClaims.Select(row => standard.WithdrawAsync(row, token)));
            }

            await Task.WhenAll(rows.Select(row => client.DeleteAsync(row, token)));
            foreach (SnapshotRow row in rows)
            {
                bool waits = parsed.GetValue(WaitOptions.Wait);
                if (waits)
                {
                    await client.UntilAsync(row, status => status is null, parsed.TimeoutOfRequest(), "The deletion continues", token);
                }

                Console.WriteLine($"snapshot {row.Namespace}/{row.Name} is {(waits ? "deleted" : "being deleted")}");
            }
        });
        return command.OnCluster();
    }
}
