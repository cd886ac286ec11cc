using System.Collections;
using Colo.Backup.Options;
using Colo.Backup.Stores;
using Colo.Backup.Tests;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Local;
using Grpc.Net.Client;

namespace Colo.Benchmarks.Stacks;

/// <summary>A colo-backup process with a bucket or else a directory as its target.</summary>
internal sealed class BackupServer : IAsyncDisposable
{
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(50);

    private readonly string[] arguments;
    private readonly RunningTool program;
    private readonly GrpcChannel channel;
    private readonly BackupService.BackupServiceClient api;

    private BackupServer(TempDirectory folder, DistantBucket? bucket)
    {
        (PasswordFile, Target) = (folder.File("password"), Directory.CreateDirectory(folder.File("target")).FullName);
        File.WriteAllText(PasswordFile, "benchmark");
        arguments =
        [
            .. bucket?.Arguments ?? ["--directory", Target], "--password-file", PasswordFile,
            "--grpc-listen", "unix:" + folder.File("grpc"), "--nbd-listen", "unix:" + folder.File("nbd"),
        ];
        program = RunningTool.Start(Built.Program("Colo.Backup", "colo-backup"), arguments);
        channel = SnapshotServer.Connect(folder.File("grpc"));
        api = new(channel);
    }

    public string PasswordFile { get; }

    public string Target { get; }

    public long PeakBytes
    {
        get
        {
            program.Process.Refresh();
            return program.Process.PeakWorkingSet64;
        }
    }

    public static async Task<BackupServer> StartAsync(TempDirectory folder, DistantBucket? bucket = null)
    {
        BackupServer server = new(folder, bucket);
        await Eventually.TrueAsync(() => File.Exists(folder.File("grpc")), "colo-backup listens");
        await server.api.ListAsync(new(), new Grpc.Core.CallOptions().WithWaitForReady());
        return server;
    }

    public static Task<NbdClientDevice> ConnectAsync(SnapshotLocation location, string export) =>
        NbdClient.ConnectAsync(new NbdClientOptions { Endpoint = NbdEndpoint.Unix(location.Address["unix:".Length..], export) });

    public IObjectStore OpenStore() => BackupOptions.Command().Read(arguments, new Hashtable()) is { Directory.Length: 0 } options
        ? new S3Store(options.S3, TimeProvider.System)
        : new DirectoryStore(Target);

    public async Task<UploadBackupReply> UploadAsync(UploadBackupRequest request)
    {
        for (; ; await Task.Delay(Poll))
        {
            UploadBackupReply reply = await api.UploadAsync(request);
            if (Require(reply, reply.Failure).Reference.Length > 0)
            {
                return reply;
            }
        }
    }

    public async Task<SnapshotLocation> OpenAsync(OpenBackupRequest request)
    {
        for (; ; await Task.Delay(Poll))
        {
            OpenBackupReply reply = await api.OpenAsync(request);
            if (Require(reply, reply.Failure).Location is { } location)
            {
                return location.For("node-a");
            }
        }
    }

    public async Task<NbdClientDevice> ConnectAsync(string reference)
    {
        SnapshotLocation location = await OpenAsync(new() { Reference = reference });
        return await ConnectAsync(location, location.Export);
    }

    public ValueTask DisposeAsync()
    {
        channel.Dispose();
        return program.DisposeAsync();
    }

    private static T Require<T>(T reply, BackupFailure? failure) =>
        failure is null ? reply : throw new InvalidOperationException($"{failure}");
}
