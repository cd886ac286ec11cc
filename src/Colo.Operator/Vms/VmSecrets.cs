using System.Collections.ObjectModel;
using System.Text.Json;
using Colo.Kubernetes;
using k8s;

namespace Colo.Operator.Vms;

/// <summary>Reads the Secret of spec.cloudInit. The chart grants no right for that, so the Secret's owner must allow it.</summary>
internal sealed class VmSecrets(IKubernetes api, TimeProvider time)
{
    /// <summary>The VM's boot waits for the answer.</summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(3);

    private static readonly ResourceType<Secret> Type =
        new("", "v1", "secrets", JsonSerializerOptions.Web) { Omitted = ResourceTypes.UserMetadata };

    private readonly ResourceClient<Secret> secrets = new(api, Type, time) { RequestTimeout = RequestTimeout };

    /// <exception cref="IOException">The Secret cannot be read now.</exception>
    /// <exception cref="InvalidDataException">The operator lacks the right.</exception>
    public async Task<IReadOnlyDictionary<string, byte[]>?> FindAsync(ObjectKey key, CancellationToken token)
    {
        try
        {
            return await secrets.FindAsync(key, token) is { } found ? found.Value.Data ?? ReadOnlyDictionary<string, byte[]>.Empty : null;
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Forbidden)
        {
            throw new InvalidDataException(
                $"the operator may not read the Secret {key.Name}. Bind a Role that may get it to the operator's service account", e);
        }
        catch (ApiException e)
        {
            throw new IOException($"the Secret {key.Name} cannot be read ({e.Kind}), which is retried", e);
        }
    }

    private sealed record Secret(IReadOnlyDictionary<string, byte[]>? Data);
}
