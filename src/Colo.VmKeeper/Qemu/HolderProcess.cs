using System.Diagnostics;
using System.Net.Sockets;
using System.Text;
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

    /// <summary>
    /// Lines for QEMU's script. They start a process for each line in the pipe, and end when QEMU has closed that pipe. If the program in
    /// QEMU's image lacks this class, they create a plain file instead, so that QEMU cannot take the name.
    /// </summary>
    public static string StartScript(uint? user) =>
        $"""
        if grep -qs {nameof(HolderProcess)} {QemuCommand.Quote(typeof(HolderProcess).Assembly.Location)}; then
          mkfifo {PipeName}; exec 6<>{PipeName}
          while read -r job; do {QuotedCommand(user)} "$job" </dev/null; done <{PipeName} 6<&- >/dev/null &
        else : >{PipeName}; fi

        """;

    /// <param name="offloads">One entry for each card.</param>
    public void Start(bool comparesPackets, IEnumerable<bool> offloads)
    {
        string job = string.Join(' ', offloads.Prepend(comparesPackets));

        // QEMU can create files here, but cannot replace its script.
        using FileStream? pipe = File.ReadAllText(Path.Combine(directory.Qemu, "started")).Contains(PipeName, StringComparison.Ordinal)
            ? new(Path.Combine(directory.Qemu, PipeName), FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite)
            : null;
        if (pipe is { CanSeek: false })
        {
            pipe.Write(Encoding.ASCII.GetBytes(job + "\n"));
        }
        else
        {
            // The VM has booted with 0.1.0, and keeps that image. Its lockstep ends with this keeper's container.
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
