using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

internal static class ClusterSessions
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
}
