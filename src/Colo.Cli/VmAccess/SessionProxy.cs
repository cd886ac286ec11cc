using System.Net.Sockets;
using Colo.Cli.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.VmAccess;

/// <summary>Connects the user's programs to sessions.</summary>
internal static class SessionProxy
{
    private static readonly TimeSpan OpeningPoll = TimeSpan.FromMilliseconds(250);

    /// <summary>Opens a path of <see cref="VmAccessApi"/>.</summary>
    public static Task<Stream> OpenAsync(ClusterConnection cluster, string path, CancellationToken token) =>
        ClusterFault.ExplainedAsync(cluster, async () =>
        {
            while (true)
            {
                try
                {
                    return await ApiWebSocket.OpenAsync(cluster.Client, path, cluster.Timeout, token);
                }
                catch (ApiException e) when (e.StatusCode == VmAccessApi.OpeningStatus)
                {
                    await Task.Delay(OpeningPoll, token);
                }
                catch (ApiException e) when (e.Kind is not (ApiErrorKind.Unreachable or ApiErrorKind.Forbidden))
                {
                    // Each refusal of the operator has a reason.
                    throw e.Reason is not null
                        ? new CommandException(ExitCode.Failed, e.Message)
                        : new CommandException(
                            ExitCode.NotRunning,
                            $"the cluster does not serve the API for VM access ({e.Message}). "
                            + $"Check the chart's value vm.accessApi, and `kubectl get apiservice {VmAccessApi.ApiServiceName}`");
                }
            }
        });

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
