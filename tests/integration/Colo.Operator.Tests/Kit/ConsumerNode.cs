using System.Net;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;
using Grpc.Core;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Colo.Operator.Tests.Kit;

/// <summary>An agent without pools that reports the front that a test gives it. A real one would need a kubelet.</summary>
internal sealed class ConsumerNode(string name) : Contracts.Agent.AgentBase, IAsyncDisposable
{
    private static readonly TimeSpan Heartbeat = TimeSpan.FromMilliseconds(100);

    private readonly int port = LoopbackPort.FindFree();
    private WebApplication? app;

    public string Name => name;

    public FrontStatus? Front { get; set; }

    public int ApiLevel { get; set; } = AgentApiLevel.Current;

    public static async Task<ConsumerNode> StartAsync(ColoCluster cluster, string letter)
    {
        ConsumerNode node = new(cluster.Node(letter));
        await node.StartAsync();
        await cluster.CreateAsync(
            $"/apis/coordination.k8s.io/v1/namespaces/{cluster.Namespace}/leases",
            $$"""
            {"metadata": {"name": "colo-agent-{{node.Name}}", "labels": {"app.kubernetes.io/component": "agent"},
              "annotations": {"colo.dev/grpc-address": "127.0.0.1:{{node.port}}"} }, "spec": {"holderIdentity": "{{node.Name}}"} }
            """);
        return node;
    }

    public async Task StartAsync()
    {
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder();
        builder.Logging.ClearProviders();
        builder.Services.AddGrpc();
        builder.Services.AddSingleton(this);
        builder.WebHost.ConfigureKestrel(k => k.Listen(IPAddress.Loopback, port, listen => listen.Protocols = HttpProtocols.Http2));
        app = builder.Build();
        app.MapGrpcService<ConsumerNode>();
        await app.StartAsync();
    }

    public async Task KillAsync()
    {
        if (app is not null)
        {
            await app.StopAsync(new CancellationToken(canceled: true));
            await app.DisposeAsync();
            app = null;
        }
    }

    public override Task<StatusReply> Status(StatusRequest request, ServerCallContext context) =>
        Task.FromResult(new StatusReply { Node = Report() });

    public override async Task Watch(WatchRequest request, IServerStreamWriter<WatchEvent> responseStream, ServerCallContext context)
    {
        while (true)
        {
            await responseStream.WriteAsync(new WatchEvent { Node = Report() }, context.CancellationToken);
            await Task.Delay(Heartbeat, context.CancellationToken);
        }
    }

    public async ValueTask DisposeAsync() => await KillAsync();

    private NodeStatus Report() =>
        new() { Node = name, ApiLevel = ApiLevel, Fronts = { Front is { } front ? [front] : Array.Empty<FrontStatus>() } };
}

internal static class ClusterObjects
{
    public static async Task CreateAsync(this ColoCluster cluster, string collection, string json)
    {
        KubeAnswer answer = await cluster.Server.SendAsync(HttpMethod.Post, collection, JsonNode.Parse(json));
        answer.IsSuccess.ShouldBeTrue(answer.Body.ToJsonString());
    }

    /// <summary>A claim, and a PersistentVolume of a CSI driver that is bound to it.</summary>
    public static async Task CreateClaimAsync(this ColoCluster cluster, string claim, string volume, string driver = "csi.colo.dev")
    {
        await cluster.CreateAsync(
            "/api/v1/persistentvolumes",
            $$"""
            {"metadata": {"name": "{{volume}}"}, "spec": {"capacity": {"storage": "16Mi"}, "accessModes": ["ReadWriteOnce"],
              "csi": {"driver": "{{driver}}", "volumeHandle": "{{volume}}"},
              "claimRef": {"namespace": "{{cluster.Namespace}}", "name": "{{claim}}"} } }
            """);
        await cluster.CreateAsync(
            $"/api/v1/namespaces/{cluster.Namespace}/persistentvolumeclaims",
            $$"""
            {"metadata": {"name": "{{claim}}"}, "spec": {"volumeName": "{{volume}}", "storageClassName": "",
              "accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "16Mi"} } } }
            """);
    }

    /// <summary>A pod of a StatefulSet.</summary>
    public static Task CreatePodAsync(this ColoCluster cluster, string name, string node, params string[] claims) => cluster.CreateAsync(
        $"/api/v1/namespaces/{cluster.Namespace}/pods",
        $$"""
        {"metadata": {"name": "{{name}}",
          "ownerReferences": [{"apiVersion": "apps/v1", "kind": "StatefulSet", "name": "db", "uid": "u", "controller": true}]},
          "spec": {"nodeName": "{{node}}", "serviceAccountName": "colo-agent", "automountServiceAccountToken": false,
          "containers": [{"name": "c", "image": "none"}],
          "volumes": [{{string.Join(',', claims.Select(c => $$"""{"name": "{{c}}", "persistentVolumeClaim": {"claimName": "{{c}}"} }"""))}}]
        } }
        """);

    public static string PodPath(this ColoCluster cluster, string name) => $"/api/v1/namespaces/{cluster.Namespace}/pods/{name}";
}
