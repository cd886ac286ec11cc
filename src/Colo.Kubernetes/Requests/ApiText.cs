using System.Text;
using k8s;

namespace Colo.Kubernetes;

/// <summary>Reads an answer that is not a resource, such as a pod's log.</summary>
public static class ApiText
{
    public static async Task<string> GetAsync(IKubernetes api, string path, TimeSpan timeout, int maxBytes, CancellationToken token) =>
        Encoding.UTF8.GetString(await new ApiRequests(api, TimeProvider.System).ReadBytesAsync(path, timeout, maxBytes, token));
}
