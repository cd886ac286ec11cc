using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Exceptions;

namespace Colo.Cli.Installation.Cluster;

internal static class ClusterFault
{
    /// <param name="explain">Explains the errors that have a special meaning for this call, and returns null for the others.</param>
    public static async Task<T> ExplainedAsync<T>(
        ClusterConnection cluster, Func<Task<T>> call, Func<ApiException, CommandException?>? explain = null)
    {
        try
        {
            return await call();
        }
        catch (ApiException e)
        {
            throw explain?.Invoke(e) ?? Explain(e, cluster);
        }
        catch (Exception e) when (e is KubeConfigException or KubernetesClientException)
        {
            throw new CommandException(ExitCode.Failed, $"no credentials for {Where(cluster)}: {Cause.Of(e)}");
        }
    }

    internal static CommandException Explain(ApiException e, ClusterConnection cluster) => e.Kind switch
    {
        ApiErrorKind.Unreachable when e.InnerException is OperationCanceledException =>
            new CommandException(ExitCode.NotRunning, $"{Where(cluster)} did not answer within {new Duration(cluster.Timeout)}", e),
        ApiErrorKind.Unreachable => new CommandException(ExitCode.NotRunning, $"{Where(cluster)} cannot be reached: {Cause.Of(e)}", e),
        ApiErrorKind.Forbidden => new CommandException(ExitCode.Failed, $"no access: {AfterForbidden(e.Message)}", e),
        ApiErrorKind.Unauthorized => new CommandException(ExitCode.Failed,
            $"{Where(cluster)} does not accept the credentials{(cluster.Context is null ? "" : $" of context '{cluster.Context}'")}"),
        ApiErrorKind.NotFound => new CommandException(ExitCode.NotRunning,
            $"{Where(cluster)} does not have the {ReplicatedVolume.KindName} CRD "
            + $"({ReplicatedVolume.Plural}.{ReplicatedVolume.Group}/{ReplicatedVolume.Version}). "
            + "Install the chart colo-operator"),
        ApiErrorKind.Conflict => new CommandException(ExitCode.Failed, $"the volume was just changed or recreated: {e.Message}"),
        _ => new CommandException(ExitCode.Failed, $"{Where(cluster)} refused: {e.Message}", e),
    };

    /// <summary>Removes the prefix of the server's message, which only repeats the resource.</summary>
    internal static string AfterForbidden(string message)
    {
        const string marker = "is forbidden: ";
        int at = message.IndexOf(marker, StringComparison.Ordinal);
        return at < 0 ? message : message[(at + marker.Length)..];
    }

    private static string Where(ClusterConnection cluster) =>
        cluster.Context is null ? $"the cluster at {cluster.Server}" : $"the cluster at {cluster.Server} (context '{cluster.Context}')";
}
