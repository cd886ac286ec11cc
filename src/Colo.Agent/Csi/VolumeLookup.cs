using System.Net;
using System.Text.Json;
using Colo.Agent.Cluster;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Grpc.Core;
using k8s;
using k8s.Autorest;
using static Colo.Agent.Csi.NodeErrors;

namespace Colo.Agent.Csi;

internal interface IVolumeLookup
{
    /// <summary>Describes a new front of the volume.</summary>
    /// <exception cref="RpcException">The volume does not exist, has no disk yet, or cannot be read.</exception>
    Task<FrontSpec> FindAsync(string name, ConsumerAccess access, CancellationToken token);
}

/// <summary>Reads the ReplicatedVolume in the agent's namespace.</summary>
internal sealed class VolumeLookup(ClusterAccess cluster) : IVolumeLookup
{
    public async Task<FrontSpec> FindAsync(string name, ConsumerAccess access, CancellationToken token)
    {
        JsonElement volume = await ReadAsync(name, token);
        return volume.TryGetProperty("status", out JsonElement status) && status.TryGetProperty("size", out JsonElement size)
            && ByteQuantity.TryParse(size.ToString(), out ByteQuantity length)
                ? new(cluster.Namespace, name, VolumeRecordObject.DataUidOf(volume)!, length.Bytes, access, 0)
                {
                    IsCopy = status.TryGetProperty("recordFill", out _),
                }
                : throw Error(
                    StatusCode.Unavailable,
                    $"Volume {name} has no disk yet. See: kubectl describe replicatedvolume -n {cluster.Namespace} {name}");
    }

    private async Task<JsonElement> ReadAsync(string name, CancellationToken token)
    {
        try
        {
            using HttpOperationResponse<JsonElement> answer = await cluster.Client.CustomObjects
                .GetNamespacedCustomObjectWithHttpMessagesAsync<JsonElement>(
                    ReplicatedVolume.Group, ReplicatedVolume.Version, cluster.Namespace, ReplicatedVolume.Plural, name,
                    cancellationToken: token);
            return answer.Body;
        }
        catch (HttpOperationException e) when (e.Response.StatusCode == HttpStatusCode.NotFound)
        {
            throw Error(
                StatusCode.NotFound,
                $"The ReplicatedVolume {cluster.Namespace}/{name} does not exist. "
                + $"If its claim was restored from a backup, run: kubectl colo adopt -n {cluster.Namespace} {name}");
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            throw Error(
                StatusCode.Unavailable, $"The ReplicatedVolume {cluster.Namespace}/{name} cannot be read: {Cause.Of(e)}");
        }
    }
}
