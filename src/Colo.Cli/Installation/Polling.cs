using System.Diagnostics;
using Colo.Kubernetes;

namespace Colo.Cli.Installation;

/// <summary>Waits for a status. Polling needs no right to list or watch.</summary>
internal static class Polling
{
    /// <summary>It delays a result by less than a failover takes.</summary>
    private static readonly TimeSpan ClusterInterval = TimeSpan.FromMilliseconds(250);

    private static readonly TimeSpan LocalInterval = TimeSpan.FromMilliseconds(100);

    /// <param name="look">Runs at least once. It returns null while there is no result.</param>
    /// <returns>Null after the timeout.</returns>
    public static async Task<T?> UntilAsync<T>(
        this IInstallation installation, Func<Task<T?>> look, TimeSpan timeout, CancellationToken token)
        where T : class
    {
        for (long start = Stopwatch.GetTimestamp(); ; await Task.Delay(installation.Mode.IsLocal ? LocalInterval : ClusterInterval, token))
        {
            try
            {
                if (await look() is { } result)
                {
                    return result;
                }
            }
            catch (CommandException e) when (e.InnerException is ApiException { Kind: ApiErrorKind.Unreachable })
            {
                // The server may recover before the timeout.
            }

            if (Stopwatch.GetElapsedTime(start) > timeout)
            {
                return null;
            }
        }
    }
}
