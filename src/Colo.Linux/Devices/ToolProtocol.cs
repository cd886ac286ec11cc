using System.Text;

namespace Colo.Linux.Devices;

/// <summary>A request to "colo-keeper tools" to run a program. A Seqpacket connection carries one request and one reply.</summary>
/// <remarks>An agent may be much newer than its keeper, so the format of both messages must not change.</remarks>
/// <param name="Key">Only one program runs per key. An empty key has no such limit.</param>
/// <param name="Command">The program and its arguments.</param>
public sealed record ToolRequest(string Key, IReadOnlyList<string> Command)
{
    /// <summary>Limit of a request and of a reply. The longest request has two paths and a list of mount options.</summary>
    public const int MaxMessageBytes = 64 << 10;

    /// <summary>A built-in command for <see cref="LoopDevice.TryDetachUnused"/>. Its argument is the device's path.</summary>
    public const string DetachUnused = "colo-detach-unused";

    /// <exception cref="InvalidDataException">The message has no program.</exception>
    public static ToolRequest Parse(ReadOnlySpan<byte> message) =>
        Encoding.UTF8.GetString(message).Split('\0') is [var key, .. { Length: > 0 } command] && command[0].Length > 0
            ? new(key, command)
            : throw new InvalidDataException("the request names no program");

    public byte[] ToBytes() => Command.Prepend(Key).Any(text => text.Contains('\0', StringComparison.Ordinal))
        ? throw new InvalidOperationException("an argument contains NUL")
        : Encoding.UTF8.GetBytes(string.Join('\0', Command.Prepend(Key)));
}

public enum ToolOutcome : byte
{
    Exited = 0,

    /// <summary>The program was not started, because another one runs for its key, or too many run.</summary>
    Busy = 1,

    /// <summary>The program is not installed, or cannot be started.</summary>
    NotStarted = 2,
}

/// <param name="Error">The standard error of the program, or the reason why it was not started.</param>
public sealed record ToolReply(ToolOutcome Outcome, byte ExitCode, string Output, string Error)
{
    /// <summary>Limit of each text. Both fit into a message even if every character takes three bytes.</summary>
    public const int MaxCharacters = 8 << 10;

    /// <exception cref="InvalidDataException">The message is truncated.</exception>
    public static ToolReply Parse(ReadOnlySpan<byte> message) =>
        message is [var outcome, var exitCode, .. var texts] && Encoding.UTF8.GetString(texts).Split('\0', 2) is [var output, var error]
            ? new((ToolOutcome)outcome, exitCode, output, error)
            : throw new InvalidDataException("the reply is truncated");

    public byte[] ToBytes() => [(byte)Outcome, ExitCode, .. Encoding.UTF8.GetBytes($"{Output.Replace('\0', ' ')}\0{Error}")];
}
