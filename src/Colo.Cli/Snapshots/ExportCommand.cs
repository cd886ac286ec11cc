using System.CommandLine;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Output;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class ExportCommand
{
    private const string StandardPrefix = "volumesnapshot/";

    public static Command Create()
    {
        Argument<string> snapshot = new("snapshot")
        {
            Description = $"Name of a snapshot or a group. {StandardPrefix}NAME needs no rights in the operator's namespace",
        };
        Command command = new("export", ExportSockets.Description) { snapshot, ExportSockets.Directory };
        command.SetAction(async (parsed, token) =>
        {
            using ClusterConnection cluster = parsed.Connect(parsed.TimeoutOfRequest());
            SnapshotClient client = new(cluster);
            string name = parsed.GetValue(snapshot)!;
            ExportedDisk[] disks = name.StartsWith(StandardPrefix, StringComparison.OrdinalIgnoreCase)
                ? [Disk(name.Split('/')[^1], cluster.Namespace, VmAccessApi.VolumeSnapshots, name[StandardPrefix.Length..])]
                :
                [
                    .. from row in await client.NamedAsync(name, token)
                       select Disk(row.Name, row.Key.Namespace, ReplicatedVolumeSnapshot.Plural, row.Key.Name) with
                       {
                           ReadStatus = async () => (await client.FindAsync(row.Key, token))?.Status,
                       },
                ];
            await ExportSockets.RunAsync(parsed, disks, token);

            ExportedDisk Disk(string shown, string inNamespace, string plural, string stored) => new(shown, () => ClusterSessions.OpenAsync(
                cluster, VmAccessApi.PathOf(inNamespace, plural, Uri.EscapeDataString(stored), VmAccessApi.Export), token));
        });
        return command.OnCluster();
    }
}
