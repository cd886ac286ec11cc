using System.ComponentModel;
using System.Diagnostics;
using System.Net.Sockets;
using Colo.Linux.Devices;
using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

/// <summary>Runs the <see cref="ReaderProgram"/>. If that cannot give up its rights, the guest gets no lease and no questions.</summary>
internal sealed class GuestReader(KeeperOptions options, VmDirectory directory, ILogger log)
{
    private static readonly TimeSpan RestartPause = TimeSpan.FromSeconds(2);
    private static readonly TimeSpan StartTimeout = TimeSpan.FromSeconds(10);

    private readonly TaskCompletionSource needed = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile TaskCompletionSource<Socket> started = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile string fault = "";

    /// <summary>Empty unless the last start has failed.</summary>
    public string Fault => fault;

    /// <summary>Runs until it is cancelled. Without DHCP, the process starts only when the guest has an agent.</summary>
    public async Task RunAsync(bool servesDhcp, CancellationToken stop)
    {
        await (servesDhcp ? Task.CompletedTask : needed.Task).WaitAsync(stop);
        while (true)
        {
            try
            {
                await RunOnceAsync(servesDhcp ? options.PodNetwork : "", stop);
            }
            catch (Exception e) when (e is IOException or SocketException or Win32Exception)
            {
                string next = $"the keeper cannot start its process for the guest's DHCP and agent ({e.Message})";
                if (Interlocked.Exchange(ref fault, next) != next)
                {
                    log.ReaderFailed(next);
                }
            }

            await Task.Delay(RestartPause, stop);
        }
    }

    /// <summary>The reader gets duplicates of both sockets, for <see cref="AgentTranslator"/>.</summary>
    /// <exception cref="IOException">It does not run.</exception>
    public async Task HandOverAsync(Socket answers, Socket guest, CancellationToken token)
    {
        needed.TrySetResult();
        try
        {
            DescriptorSocket.Send(
                await started.Task.WaitAsync(StartTimeout, token), [0], [answers.SafeHandle, guest.SafeHandle], GuestAgent.Id);
        }
        catch (Exception e) when (e is TimeoutException or ObjectDisposedException)
        {
            throw new IOException(Fault.Length > 0 ? Fault : "the keeper's process for the guest's agent does not run", e);
        }
    }

    private async Task RunOnceAsync(string dhcpNamespace, CancellationToken stop)
    {
        string path = Path.Combine(directory.Root, "reader.sock");
        using Socket listener = UnixListener.Open(path, SocketType.Seqpacket);
        using Process process = Process.Start(CommandFor(path, dhcpNamespace))!;

        // Only this line is read. The reader writes it before it has seen anything of the guest.
        if (await process.StandardOutput.ReadLineAsync(stop) is var line and not ReaderProgram.Ready)
        {
            throw new IOException(line ?? await process.StandardError.ReadLineAsync(stop) ?? "it has ended");
        }

        using Socket connection = await listener.AcceptAsync(stop);

        // A reader that takes no descriptors must not block the keeper.
        connection.Blocking = false;
        fault = "";
        started.SetResult(connection);
        await process.WaitForExitAsync(stop);
        started = new(TaskCreationOptions.RunContinuationsAsynchronously);
        log.ReaderEnded(process.ExitCode);
    }

    private ProcessStartInfo CommandFor(string socket, string dhcpNamespace)
    {
        string[] words = [.. Unprivileged.CommandFor(ReaderProgram.Verb, QemuUser.Of($"{options.VmUid}/reader")), socket, dhcpNamespace];
        ProcessStartInfo command = new(words[0], words[1..])
        {
            UseShellExecute = false,
            RedirectStandardInput = true,
            RedirectStandardOutput = true,
            RedirectStandardError = true,
        };

        // On one machine, the environment is that of the user's shell, and may have secrets.
        foreach (string name in command.Environment.Keys.Where(IsUnneeded).ToArray())
        {
            command.Environment.Remove(name);
        }

        return command;

        static bool IsUnneeded(string name) => name != "PATH" && !name.StartsWith("DOTNET_", StringComparison.Ordinal);
    }
}
