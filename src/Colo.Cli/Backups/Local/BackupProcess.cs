using System.Collections.Concurrent;
using System.Diagnostics;
using System.Net.Sockets;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.Cli.Backups;

/// <summary>A colo-backup that serves one directory for as long as one command runs.</summary>
internal sealed class BackupProcess : IAsyncDisposable
{
    /// <summary>Ends the program when its standard input closes. So it does not outlive a command that is killed.</summary>
    private const string EndWithInput = """exec 3<&0; { read -r _ <&3; kill $$; } >/dev/null 2>&1 & exec "$@" </dev/null 3<&- 2>&1""";

    private const int LogLines = 10;

    private static readonly TimeSpan StartTimeout = TimeSpan.FromSeconds(30), StopTimeout = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(50);

    private readonly ConcurrentQueue<string> log = new();
    private readonly DirectoryInfo sockets = Directory.CreateTempSubdirectory("colo-backup-");
    private readonly FileStream password;
    private readonly Process process;
    private readonly GrpcChannel channel;

    private BackupProcess(string program, string directory, bool isMarked, Secret secret)
    {
        // The file has no name, so the password does not stay on the disk after a kill.
        string path = Path.Combine(sockets.FullName, "password");
        password = new(path, FileMode.CreateNew, FileAccess.Write, FileShare.ReadWrite, bufferSize: 0);
        File.Delete(path);
        password.Write(secret.RevealBytes());
        string[] arguments =
        [
            "-c", EndWithInput, "sh", .. ProgramPath.CommandOf(program),
            "--directory", directory,
            "--directory-marked", isMarked ? "true" : "false",
            "--password-file", $"/proc/{Environment.ProcessId}/fd/{password.SafeFileHandle.DangerousGetHandle()}",
            "--grpc-listen", "unix:" + ApiSocket,
            "--nbd-listen", "unix:" + NbdSocket,

            // The directory may be a copy of a bucket, from which the user rescues a deleted backup.
            "--purge-after", "0s",
        ];
        ProcessStartInfo info = new("/bin/sh", arguments)
        {
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            UseShellExecute = false,
        };

        // Each of its options is also a variable, which could name another target.
        info.Environment.Keys.Where(name => name.StartsWith("COLO_BACKUP_", StringComparison.Ordinal)).ToList()
            .ForEach(name => info.Environment.Remove(name));
        process = Process.Start(info)!;
        process.OutputDataReceived += (_, line) => Remember(line.Data);
        process.BeginOutputReadLine();
        channel = new GrpcTarget(GrpcTarget.UnixPrefix + ApiSocket) { MaxReplyBytes = null }.OpenChannel();
    }

    private string ApiSocket => Path.Combine(sockets.FullName, "grpc.sock");

    private string NbdSocket => Path.Combine(sockets.FullName, "nbd.sock");

    public static async Task<BackupProcess> StartAsync(string directory, bool isMarked, Secret password, CancellationToken token)
    {
        BackupProcess started = new(ProgramPath.Backup(), directory, isMarked, password);
        try
        {
            await started.WaitUntilListeningAsync(token);
            return started;
        }
        catch
        {
            await started.DisposeAsync();
            throw;
        }
    }

    public static CommandException Failed(BackupFailure failure) => new(ExitCode.Failed, $"{failure.Reason}: {failure.Message}");

    public async Task<T> CallAsync<T>(Func<BackupService.BackupServiceClient, CallOptions, AsyncUnaryCall<T>> call, CancellationToken token)
    {
        try
        {
            return await call(new(channel), new(cancellationToken: token));
        }
        catch (RpcException e)
        {
            token.ThrowIfCancellationRequested();
            throw Ended($"failed: {Cause.Of(e)}");
        }
    }

    /// <summary>Warns of the repositories that cannot be read, and fails if no other has a backup.</summary>
    public async Task<IReadOnlyList<StoredBackup>> ListAsync(CancellationToken token)
    {
        ListBackupsReply all = await ListAllAsync(token);
        (List<StoredBackup> backups, List<KeyValuePair<string, BackupFailure>> skipped) = ([.. all.Backups], [.. all.Skipped]);
        if (backups.Count == 0 && skipped.Count > 0)
        {
            throw Failed(skipped[0].Value);
        }

        skipped.ForEach(each => Console.Error.WriteLine(Printable.Of($"{each.Key} is skipped. {Failed(each.Value).Message}")));
        return [.. backups.OrderBy(backup => backup.Snapshot.TimeUnixMilliseconds)];
    }

    /// <summary>Returns an NBD connection whose default export is the only open backup.</summary>
    public ValueTask<Stream> ConnectToBackupAsync(CancellationToken token) => ConnectAsync(NbdSocket, token);

    /// <summary>Joins all pages.</summary>
    public async Task<ListBackupsReply> ListAllAsync(CancellationToken token)
    {
        ListBackupsReply all = new();
        ListBackupsRequest request = new();
        do
        {
            ListBackupsReply page = await CallAsync((client, options) => client.ListAsync(request, options), token);
            all.MergeFrom(page.Failure is null ? page : throw Failed(page.Failure));
            request.PageToken = page.NextPageToken;
        }
        while (request.PageToken.Length > 0);

        return all;
    }

    /// <summary>Lets the program remove its lock from the repository.</summary>
    public async ValueTask DisposeAsync()
    {
        channel.Dispose();
        process.StandardInput.Close();
        try
        {
            await process.WaitForExitAsync(CancellationToken.None).WaitAsync(StopTimeout, CancellationToken.None);
        }
        catch (TimeoutException)
        {
            process.Kill();
        }

        process.Dispose();
        await password.DisposeAsync();
        sockets.Delete(recursive: true);
    }

    private async Task WaitUntilListeningAsync(CancellationToken token)
    {
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(Poll, token))
        {
            try
            {
                await (await ConnectAsync(ApiSocket, token)).DisposeAsync();
                return;
            }
            catch (SocketException) when (process.HasExited)
            {
                await process.WaitForExitAsync(token);
                throw Ended("exited during startup");
            }
            catch (SocketException) when (Stopwatch.GetElapsedTime(start) > StartTimeout)
            {
                throw Ended($"did not answer within {new Duration(StartTimeout)}");
            }
            catch (SocketException)
            {
                // It does not listen yet.
            }
        }
    }

    private static ValueTask<Stream> ConnectAsync(string path, CancellationToken token) =>
        GrpcTarget.ConnectAsync(new UnixDomainSocketEndPoint(path), token);

    private void Remember(string? line)
    {
        if (line is not null)
        {
            log.Enqueue(line);
            _ = log.Count > LogLines && log.TryDequeue(out _);
        }
    }

    private CommandException Ended(string how) => new(ExitCode.Failed, string.Join(Environment.NewLine, log.Prepend($"colo-backup {how}")));
}
