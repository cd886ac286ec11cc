using System.Net.Sockets;
using Colo.Contracts;

namespace Colo.Cli.VmAccess;

/// <summary>Connects the user's programs to sessions.</summary>
internal static class SessionProxy
{
    /// <summary>Gives each client a session of its own, until the token is cancelled. A unix socket must have mode 0600.</summary>
    public static async Task AcceptAsync(Socket listener, Func<Task<Stream>> connect, CancellationToken token)
    {
        try
        {
            while (true)
            {
                _ = ServeAsync(await listener.AcceptAsync(token), connect, token);
            }
        }
        catch (OperationCanceledException)
        {
            // Ctrl-C is the normal end.
        }
    }

    private static async Task ServeAsync(Socket accepted, Func<Task<Stream>> connect, CancellationToken token)
    {
        await using NetworkStream client = new(accepted, ownsSocket: true);
        if (accepted.ProtocolType == ProtocolType.Tcp)
        {
            if (!LocalClient.IsTrusted(accepted))
            {
                await Console.Error.WriteLineAsync($"{CalledAs.Command}: refused a connection that does not belong to your user");
                return;
            }

            accepted.NoDelay = true;
        }

        try
        {
            await using Stream session = await connect();
            await ByteRelay.JoinAsync(client, session, token);
            await SessionEnd.ReportAsync(session);
        }
        catch (Exception e) when (e is CommandException or IOException)
        {
            await Console.Error.WriteLineAsync($"{CalledAs.Command}: {Printable.Of(e.Message)}");
        }
    }
}
