using System.CommandLine;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Snapshots;

internal static class SnapshotCommands
{
    private const string StandardPrefix = "volumesnapshot/";

    public static Command Create(Mode mode) =>
        new("snapshot", $"Take snapshots of volumes{(mode.IsLocal ? "" : ", claims")} and VMs, and return to them")
        {
            TakeCommand.Create(mode), List(mode), Delete(mode), RevertCommand.Create(mode), RestoreCommand.Create(mode), Export(mode),
        };

    private static Command List(Mode mode)
    {
        Argument<string?> volume = mode.Volume(ifOmitted: "all");
        Command command = new("list", "Show the snapshots, oldest first") { volume, Documents.Format, ClusterOptions.AllNamespaces };
        return mode.Reading(command, async (installation, parsed, token) =>
        {
            bool isOfAll = parsed.GetValue(ClusterOptions.AllNamespaces);
            string? scope = mode.IsLocal || isOfAll ? null : installation.Namespace;
            string? name = parsed.GetValue(volume);

            // Only on a cluster can a snapshot outlive its volume.
            await (mode.IsLocal && name is not null ? installation.Volumes.GetAsync(name, false, token) : Task.CompletedTask);
            SnapshotRow[] rows = [.. (await installation.Snapshots.ListAsync(scope, token)).Where(row => row.IsOf(name))];
            string place = scope is null ? "" : $" in namespace '{scope}' (-A shows all namespaces)";
            SnapshotTable.Write(rows, namespaces: isOfAll, parsed.GetValue(Documents.Format), $"no snapshots{place}");
            return ExitCode.Ok;
        });
    }

    private static Command Delete(Mode mode)
    {
        string effect = mode.IsLocal
            ? "Its space is freed in the background"
            : "Its backup can be imported for 7 more days, and that of an imported one stays";
        Command command = new("delete", $"Delete a snapshot. {effect}") { SnapshotOptions.Snapshot, WaitOptions.Wait };
        return mode.Request(command, async (installation, parsed, token) =>
        {
            IReadOnlyList<SnapshotRow> rows = await installation.Snapshots.NamedAsync(parsed.GetValue(SnapshotOptions.Snapshot)!, token);
            await installation.Snapshots.DeleteAsync(rows, token);
            bool waits = parsed.GetValue(WaitOptions.Wait);
            foreach (SnapshotRow row in rows)
            {
                if (waits)
                {
                    await installation.UntilAsync(row, now => now is null, parsed.TimeoutOfRequest(), "The deletion continues", token);
                }

                Console.WriteLine($"snapshot {installation.NameOf(row.Namespace, row.Name)} is {(waits ? "deleted" : "being deleted")}");
            }

            return ExitCode.Ok;
        });
    }

    private static Command Export(Mode mode)
    {
        Argument<string> snapshot = mode.IsLocal ? SnapshotOptions.Snapshot : new("snapshot")
        {
            Description = $"Name of a snapshot or a group. {StandardPrefix}NAME needs no rights in the operator's namespace",
        };
        Command command = new("export", ExportSockets.Description) { snapshot, ExportSockets.Directory };
        return mode.Reading(command, async (installation, parsed, token) =>
        {
            (ISnapshots snapshots, string name) = (installation.Snapshots, parsed.GetValue(snapshot)!);
            ExportedDisk[] disks = snapshots is SnapshotClient client && name.StartsWith(StandardPrefix, StringComparison.OrdinalIgnoreCase)
                ? [Standard(client, new(installation.Namespace, name[StandardPrefix.Length..]))]
                : [.. (await snapshots.NamedAsync(name, token)).Select(Disk)];
            await ExportSockets.RunAsync(parsed, disks, token);
            return ExitCode.Ok;

            ExportedDisk Standard(SnapshotClient of, ObjectKey key) =>
                new(name.Split('/')[^1], () => of.ConnectAsync(VmAccessApi.VolumeSnapshots, key, token));

            ExportedDisk Disk(SnapshotRow row) =>
                new(row.Name, () => snapshots.ConnectAsync(row, token)) { ReadStatus = () => snapshots.StatusAsync(row, token) };
        });
    }
}
