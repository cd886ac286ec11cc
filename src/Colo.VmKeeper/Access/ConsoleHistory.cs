using System.Text;
using System.Text.RegularExpressions;
using Google.Protobuf;

namespace Colo.VmKeeper;

/// <summary>
/// The end of what the guest has written to its console before this boot. It can hold secrets, so only a console session shows it. The
/// file lies beside QEMU's directory, and is deleted with the instance.
/// </summary>
internal sealed partial class ConsoleHistory(string qemuDirectory)
{
    /// <summary>About one screen.</summary>
    private const int ShownLogBytes = 2048;

    private readonly Lock guard = new();
    private readonly string file = Path.GetFullPath(Path.Combine(qemuDirectory, "..", "former-console"));
    private readonly string log = Path.Combine(qemuDirectory, "console.log");

    /// <summary>The length of the log at the guest's last reset.</summary>
    private long keptLogBytes;

    /// <summary>The bytes with which a session begins.</summary>
    public byte[] Replay()
    {
        byte[] present = PlainEndOfLog(ShownLogBytes);
        return Former() is [_, ..] former
            ? [.. "--- Before this boot ---\r\n"u8, .. former, .. "\r\n--- This boot ---\r\n"u8, .. present]
            : present;
    }

    /// <summary>Stores the history that the order brings from an earlier instance, and returns the one for a later instance.</summary>
    public ByteString Exchange(VmOrder order, VmState state)
    {
        lock (guard)
        {
            if (!order.FormerConsole.IsEmpty && Former().Length == 0)
            {
                TryStore(order.FormerConsole.ToByteArray());
            }

            // A guest that does not shut down is killed without another report.
            return state is VmState.Failed or VmState.PoweredOff || order.Goal == VmGoal.ShutDown ? ByteString.CopyFrom(WithThisBoot())
                : order.WantsConsole ? ByteString.CopyFrom(Former())
                : ByteString.Empty;
        }
    }

    /// <summary>The end of the console of all boots, without escape sequences.</summary>
    public ByteString Plain()
    {
        lock (guard)
        {
            return ByteString.CopyFrom(WithThisBoot());
        }
    }

    /// <summary>The guest reboots in the same QEMU, as after a panic without pvpanic, or when its watchdog expires.</summary>
    public void NoteReset()
    {
        lock (guard)
        {
            TryStore(WithThisBoot());
            keptLogBytes = LogBytes();
        }
    }

    private byte[] Former() => QemuProcess.ReadLastBytes(file, KeeperMessage.MaxConsoleBytes);

    private long LogBytes() => new FileInfo(log) is { Exists: true } found ? found.Length : 0;

    private byte[] WithThisBoot()
    {
        long length = LogBytes();
        int added = (int)Math.Min(length < keptLogBytes ? length : length - keptLogBytes, KeeperMessage.MaxConsoleBytes);
        return [.. Former().Concat(PlainEndOfLog(added)).TakeLast(KeeperMessage.MaxConsoleBytes)];
    }

    private byte[] PlainEndOfLog(int bytes) =>
        Encoding.Latin1.GetBytes(EscapeSequence().Replace(Encoding.Latin1.GetString(QemuProcess.ReadLastBytes(log, bytes)), ""));

    private void TryStore(byte[] history)
    {
        try
        {
            File.WriteAllBytes(file, history);
        }
        catch (IOException)
        {
            // A full /run is no reason to fail an order.
        }
    }

    /// <summary>A replayed one would clear the user's screen, or make the terminal type its answer into the guest.</summary>
    /// <remarks>A terminal also answers ENQ, and takes the C1 controls of UTF-8 for the start of a sequence.</remarks>
    [GeneratedRegex(@"\e(\[[0-?]{0,32}[ -/]?[@-~])?|\x05|\xc2[\x80-\x9f]", RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: -1)]
    private static partial Regex EscapeSequence();
}
