using Colo.Kubernetes;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>Finds out whether a CRD is installed. An informer without its CRD would log errors for ever.</summary>
internal sealed partial class ServedTypes(IKubernetes api, TimeProvider time, ILogger<ServedTypes> log)
{
    private static readonly TimeSpan InstallCheck = TimeSpan.FromSeconds(5);

    /// <summary>Returns the first of the versions that the API server serves, as soon as there is one.</summary>
    public async Task<ResourceType<T>> WaitForAsync<T>(IReadOnlyList<ResourceType<T>> versions, CancellationToken token)
    {
        bool wasRefused = false;
        while (true)
        {
            try
            {
                if (await FindAsync(versions, token) is { } served)
                {
                    return served;
                }
            }
            catch (ApiException e)
            {
                if (!e.IsTransient && !wasRefused)
                {
                    Refused(log, versions[0].Plural, e.Message);
                    wasRefused = true;
                }
            }

            await Task.Delay(InstallCheck, time, token);
        }
    }

    public async Task<ResourceType<T>?> FindAsync<T>(IEnumerable<ResourceType<T>> versions, CancellationToken token)
    {
        foreach (ResourceType<T> type in versions)
        {
            try
            {
                await new ResourceClient<T>(api, type, time).ProbeAsync(token);
                return type;
            }
            catch (ApiException e) when (e.Kind == ApiErrorKind.NotFound)
            {
                // Try the next version.
            }
        }

        return null;
    }

    [LoggerMessage(2160, LogLevel.Warning, "{Resource} are ignored until the operator may list them: {Reason}")]
    private static partial void Refused(ILogger log, string resource, string reason);
}
