using System.Net.WebSockets;
using Colo.Contracts;

namespace Colo.Cli.VmAccess;

/// <summary>Reads the reason for which the operator has closed a session.</summary>
internal static class SessionEnd
{
    public static string? ReasonOf(Stream session) =>
        session is WebSocketStream { WebSocket.CloseStatusDescription: [_, ..] reason } ? Printable.Of(reason) : null;

    public static Task ReportAsync(Stream session) =>
        ReasonOf(session) is { } reason ? Console.Error.WriteLineAsync($"{CalledAs.Command}: {reason}") : Task.CompletedTask;
}
