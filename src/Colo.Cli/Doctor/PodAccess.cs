using System.Net.WebSockets;
using System.Text;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>Reaches pods through the API server, with the user's rights.</summary>
internal sealed class PodAccess(ClusterConnection cluster)
{
    /// <summary>Limits the memory for one log, one scrape or one command's output.</summary>
    public const int MaxBytes = 8 << 20;

    public Task<string> LogAsync(V1Pod pod, string container, bool previous, int lines, CancellationToken token) => GetAsync(
        $"{PathOf(pod)}/log?container={container}&previous={(previous ? "true" : "false")}&tailLines={lines}", token);

    /// <summary>The ColoNodes name the operator's namespace. A tenant's pod with the same labels must not count.</summary>
    /// <param name="components">Separated by commas.</param>
    /// <param name="node">Null: all nodes.</param>
    public async Task<V1Pod[]> ListAsync(string components, string? node, CancellationToken token)
    {
        ColoNode[] nodes = await InstalledObjects.ListAsync(cluster, NodeClient.Type, new(), token);
        ListOptions own = new()
        {
            Namespace = nodes.FirstOrDefault()?.Metadata.Namespace
                ?? throw new NotCheckedException("No operator has published the nodes.", NotCheckedException.NeedsRepair),
            LabelSelector = $"{Workloads.ComponentLabel} in ({components})",
            FieldSelector = node is null ? null : $"spec.nodeName={node}",
        };
        return await InstalledObjects.ListAsync(cluster, ResourceTypes.Pods, own, token);
    }

    public Task<string> MetricsAsync(V1Pod pod, CancellationToken token) => FromMetricsPortAsync(pod, "metrics", token);

    public async Task<string> FromMetricsPortAsync(V1Pod pod, string path, CancellationToken token)
    {
        string? port = pod.Spec.Flag("--metrics-listen").LastOrDefault()?.Split(':')[^1];
        try
        {
            return await GetAsync($"{PathOf(pod)}:{port}/proxy/{path}", token);
        }
        catch (ApiException e) when (e.IsTransient)
        {
            throw new NotCheckedException(e.Message, $"Allow TCP port {port} from the API server to the pod.");
        }
    }

    /// <returns>The error is the standard error or, if that is empty, the status from the container runtime.</returns>
    public async Task<(string Output, string Error)> ExecAsync(V1Pod pod, string container, string[] command, CancellationToken token)
    {
        try
        {
            // The client does not pass the token to its handshake.
            using WebSocket socket = await cluster.Client.WebSocketNamespacedPodExecAsync(
                pod.Name(), pod.Namespace(), command, container, stderr: true, stdin: false, stdout: true, tty: false,
                WebSocketProtocol.V4BinaryWebsocketProtocol, cancellationToken: token).WaitAsync(token);
            return await ReceiveAsync(socket, token);
        }
        catch (WebSocketException e) when (e.Message.Contains("'403'", StringComparison.Ordinal))
        {
            throw new NotCheckedException($"You may not use pods/exec in {pod.Namespace()}.", NotCheckedException.NeedsRights);
        }
        catch (Exception e) when (e is WebSocketException or HttpOperationException or HttpRequestException or IOException)
        {
            throw new NotCheckedException($"The exec in the pod failed: {Cause.Of(e)}", "Check that the API server reaches the kubelet.");
        }
    }

    /// <summary>The first byte of each message is its channel. The status is the last message.</summary>
    private static async Task<(string Output, string Error)> ReceiveAsync(WebSocket socket, CancellationToken token)
    {
        List<byte> output = [], error = [], status = [], message = [];
        byte[] buffer = new byte[4096];
        while (status.Count == 0
            && await socket.ReceiveAsync(buffer.AsMemory(), token) is { MessageType: not WebSocketMessageType.Close } part)
        {
            message.AddRange(buffer.AsSpan(0, part.Count));
            if (output.Count + error.Count + message.Count > MaxBytes)
            {
                throw new IOException("its output is too long");
            }

            if (part.EndOfMessage && message.Count > 0)
            {
                List<byte> channel = (ChannelIndex)message[0] switch
                {
                    ChannelIndex.StdOut => output,
                    ChannelIndex.StdErr => error,
                    _ => status,
                };
                channel.AddRange(message.Skip(1));
                message.Clear();
            }
        }

        return (Encoding.UTF8.GetString([.. output]), Encoding.UTF8.GetString([.. error.Count > 0 ? error : status]));
    }

    private static string PathOf(V1Pod pod) => $"api/v1/namespaces/{pod.Namespace()}/pods/{pod.Name()}";

    private Task<string> GetAsync(string path, CancellationToken token) =>
        ApiText.GetAsync(cluster.Client, path, cluster.Timeout, MaxBytes, token);
}
