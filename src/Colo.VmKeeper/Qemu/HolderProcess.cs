using System.Diagnostics;
using System.Net.Sockets;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>
/// The process that holds the guest's frames during one lockstep. It runs beside QEMU and as its user, so it outlasts a keeper.
/// </summary>
internal sealed class HolderProcess(VmDirectory directory, uint? user)
{
    public const string Verb = "hold-frames";

    /// <summary>The process accepts each connection, and closes it.</summary>
    public const string SocketName = "holder.sock";

    private const string PipeName = "holder.pipe";

    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(1);

    private long checkedAt;

    /// <summary>Lines for QEMU's script. They start a process for each line in the pipe, and end when QEMU has closed that pipe.</summary>
    public static string StartScript(uint? user) =>
        $"""
        mkfifo {PipeName}; exec 6<>{PipeName}
        while read -r job; do {QuotedCommand(user)} "$job" </dev/null; done <{PipeName} 6<&- >/dev/null &

        """;

    /// <param name="offloads">One entry for each card.</param>
    public void Start(bool comparesPackets, IEnumerable<bool> offloads)
    {
        string job = string.Join(' ', offloads.Prepend(comparesPackets));

        // QEMU can create files here, but cannot replace its script.
        if (File.ReadAllText(Path.Combine(directory.Qemu, "started")).Contains(PipeName, StringComparison.Ordinal))
        {
            using FileStream pipe = new(Path.Combine(directory.Qemu, PipeName), FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
            using StreamWriter writer = new(pipe);
            writer.WriteLine(job);
        }
        else
        {
            // A VM that has booted with 0.1.0 has no such lines. Its lockstep ends with this keeper's container.
            string[] words = [.. Unprivileged.CommandFor(Verb, user), job];
            Process.Start(new ProcessStartInfo(words[0], words[1..]) { WorkingDirectory = directory.Qemu })!.Dispose();
        }
    }

    /// <summary>Asks at most once a second, so each checkpoint may call this.</summary>
    /// <exception cref="IOException">It has ended, or does not answer in time.</exception>
    public async Task RequireAsync(TimeSpan timeout, CancellationToken token)
    {
        if (Stopwatch.GetElapsedTime(checkedAt) < CheckInterval)
        {
            return;
        }

        checkedAt = Stopwatch.GetTimestamp();
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        try
        {
            await PrivateFile.ConnectAsync(socket, Path.Combine(directory.Qemu, SocketName), limit.Token);
            await socket.ReceiveAsync(new byte[1], limit.Token);
        }
        catch (Exception e) when (e is SocketException or OperationCanceledException && !token.IsCancellationRequested)
        {
            throw new IOException("the process that holds the guest's frames has ended, or does not answer", e);
        }
    }

    private static string QuotedCommand(uint? user) => string.Join(' ', Unprivileged.CommandFor(Verb, user).Select(QemuCommand.Quote));
}
