using System.CommandLine;
using System.Net.Sockets;
using Colo.Cli.Backups;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Control;
using Colo.Linux;
using Grpc.Core;

namespace Colo.Cli.Snapshots;

internal static class LocalExportCommands
{
    public static Command OfSnapshot()
    {
        Command command = new("export", ExportSockets.Description) { SnapshotOptions.Snapshot, ExportSockets.Directory };
        command.SetAction(async (parsed, token) =>
        {
            LocalLayout layout = parsed.Layout();
            IReadOnlyList<LocalSnapshot> snapshots = SnapshotStore.Named(
                SnapshotStore.Load(layout, LocalState.LoadRequired(layout)), parsed.GetValue(SnapshotOptions.Snapshot)!);
            IEnumerable<ExportedDisk> disks = snapshots.Select(
                s => new ExportedDisk(s.Name, () => ConnectAsync(layout, s, token)) { ReadStatus = () => StatusAsync(layout, s, token) });
            await ExportSockets.RunAsync(parsed, [.. disks], token);
        });
        return command;
    }

    public static Command OfBackup()
    {
        Command command = new("export", ExportSockets.Description)
        {
            LocalBackupCommands.Backup, LocalBackupCommands.From, BackupPassword.File, ExportSockets.Directory,
        };
        command.SetAction(async (parsed, token) =>
        {
            await using BackupProcess backups = await LocalBackupCommands.StartReaderAsync(parsed, token);
            CatalogEntry found = await LocalBackupCommands.FindAsync(parsed, backups, token);

            // A tag is foreign text, and must not choose the socket's directory.
            string name = found.Volume is { } volume && VolumeRules.IsName(volume) ? volume : found.ShortId();
            await ExportSockets.RunAsync(parsed, [new(name, ConnectAsync)], token);

            async Task<Stream> ConnectAsync()
            {
                await LocalBackupCommands.OpenAsync(backups, new() { Reference = found.Reference, RandomAccess = true }, token);
                return await backups.ConnectToBackupAsync(token);
            }
        });
        return command;
    }

    private static async Task<SnapshotStatus?> StatusAsync(LocalLayout layout, LocalSnapshot snapshot, CancellationToken token) =>
        (await new SnapshotRequest(SnapshotVerb.List).SendAsync(layout, LocalSnapshotCommands.RequestTimeout, token)).Listed
            .FirstOrDefault(listed => listed.Metadata.Uid == snapshot.Uid)?.Status;

    private static async Task<Stream> ConnectAsync(LocalLayout layout, LocalSnapshot snapshot, CancellationToken token)
    {
        SnapshotReply reply =
            await new SnapshotRequest(SnapshotVerb.Locate, snapshot.Name).SendAsync(layout, LocalSnapshotCommands.RequestTimeout, token);
        SnapshotLocation location = reply.Locations.FirstOrDefault(one => one.Id == snapshot.Id)
            ?? throw new CommandException(ExitCode.Failed, $"no node that answers holds the snapshot {snapshot.Name}");
        AgentConnection agent = new("unix:" + layout.AgentSocket(location.Node));
        AsyncDuplexStreamingCall<VmChunk, VmChunk> call = agent.Client.ServeSnapshot(cancellationToken: token);
        try
        {
            await ByteRelay.StartAsync(call, new() { Snapshot = location.Among(reply.Locations).For(location.Node) }, token);
        }
        catch (RpcException e)
        {
            agent.Dispose();
            throw new CommandException(ExitCode.Failed, $"the agent of {location.Node} cannot export it: {Cause.Of(e)}");
        }

        (Socket near, Socket far) = SocketPair.Create();
        _ = RelayAsync();
        return new NetworkStream(near, ownsSocket: true);

        async Task RelayAsync()
        {
            using (agent)
            using (call)
            {
                await using NetworkStream client = new(far, ownsSocket: true);
                await Task.WhenAny(
                    ByteRelay.CopyAsync(client, call.RequestStream, null, token),
                    ByteRelay.CopyAsync(call.ResponseStream, client, null, token));
            }
        }
    }
}
