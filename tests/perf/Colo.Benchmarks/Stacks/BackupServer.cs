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

    private readonly RunningTool program;
    private readonly GrpcChannel channel;
    private readonly BackupService.BackupServiceClient api;

    private BackupServer(TempDirectory folder, DistantBucket? bucket)
    {
        (PasswordFile, Target) = (folder.File("password"), Directory.CreateDirectory(folder.File("target")).FullName);
        File.WriteAllText(PasswordFile, "benchmark");
        program = RunningTool.Start(
            Built.Program("Colo.Backup", "colo-backup"),
            [
                .. bucket?.Arguments ?? ["--directory", Target], "--password-file", PasswordFile,
                "--grpc-listen", "unix:" + folder.File("grpc"), "--nbd-listen", "unix:" + folder.File("nbd"),
            ]);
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

    /// <returns>The reference of the backup.</returns>
    public async Task<string> UploadAsync(UploadBackupRequest request)
    {
        for (; ; await Task.Delay(Poll))
        {
            UploadBackupReply reply = await api.UploadAsync(request);
            if (Require(reply, reply.Failure).Reference.Length > 0)
            {
                return reply.Reference;
            }
        }
    }

    public async Task<NbdClientDevice> ConnectAsync(string reference)
    {
        for (; ; await Task.Delay(Poll))
        {
            OpenBackupReply reply = await api.OpenAsync(new() { Reference = reference });
            if (Require(reply, reply.Failure).Location?.For("node-a") is { } location)
            {
                return await NbdClient.ConnectAsync(
                    new NbdClientOptions { Endpoint = NbdEndpoint.Unix(location.Address["unix:".Length..], location.Export) });
            }
        }
    }

    public ValueTask DisposeAsync()
    {
        channel.Dispose();
        return program.DisposeAsync();
    }

    private static T Require<T>(T reply, BackupFailure? failure) =>
        failure is null ? reply : throw new InvalidOperationException($"{failure}");
}
