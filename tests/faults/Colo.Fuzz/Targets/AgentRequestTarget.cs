using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Agent.Service;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Fronts;
using Google.Protobuf;
using Grpc.Core;
using Microsoft.Extensions.Hosting;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Fuzz.Targets;

/// <summary>
/// Sends arbitrary bytes to the agent's gRPC service. The first byte selects the call. The service must reject a request or pass on valid
/// values (<see cref="TrustingVolumes"/>). INTERNAL means an unexpected exception and is a failure.
/// </summary>
internal sealed class AgentRequestTarget : IFuzzTarget
{
    public const string TargetName = "agent-requests";

    private static readonly StatusCode[] Refusals =
    [
        StatusCode.InvalidArgument, StatusCode.NotFound, StatusCode.FailedPrecondition, StatusCode.ResourceExhausted, StatusCode.Cancelled,
    ];

    private readonly AgentService service;
    private readonly TrustingVolumes volumes;
    private readonly Func<byte[], Task>[] calls;
    private long refused;
    private long unreadable;

    public AgentRequestTarget()
    {
        AgentOptions options = new()
        {
            NodeName = "n",
            Pools = new() { ["default"] = "/dev/shm/colo-fuzz-pool", ["fast"] = "/dev/shm/colo-fuzz-fast" },
            ArbiterDirectory = "/dev/shm/colo-fuzz-records",
            GuestListen = "127.0.0.1:0",
            Kubernetes = "false",
        };
        volumes = new(options);
        FuzzLifetime lifetime = new();
        NodeReport node = new(
            options, AgentIdentity.Open(options), new BoundAddresses(), new PoolProbe(options, NullLogger<PoolProbe>.Instance), volumes,
            new BufferMemory(options), new FrontReports(), lifetime);
        service = new(
            volumes, filler: null!, snapshots: null!, new PrepareParser(options, ClusterAccess.Open(options)),
            new StatusBroadcaster(), node,
            new VmDirectories(options, TimeProvider.System), new(NullLogger<Agent.Network.MemoryRelay>.Instance),
            new(NullLogger<Agent.Network.GuestArrivals>.Instance), usage: null!, lifetime, options, TimeProvider.System,
            NullLogger<AgentService>.Instance);
        calls =
        [
            bytes => service.Prepare(PrepareRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.Start(StartRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.Checkpoint(CheckpointRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.GetError(GetErrorRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.Stop(StopRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.AttachSecondary(AttachSecondaryRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.DetachSecondary(DetachSecondaryRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.Release(ReleaseRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.Delete(DeleteRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => service.Status(StatusRequest.Parser.ParseFrom(bytes), new FuzzCall()),
            bytes => WatchAsync(WatchRequest.Parser.ParseFrom(bytes)),
            bytes => service.Verify(VerifyRequest.Parser.ParseFrom(bytes), new FuzzCall()),
        ];
    }

    /// <summary>Number of methods of the service.</summary>
    public const int Calls = 12;

    public string Name => TargetName;

    public string Summary => $"{volumes.Trusted} accepted, {refused} rejected, {unreadable} unparsable";

    public void Run(byte[] input)
    {
        if (input.Length == 0)
        {
            return;
        }

        try
        {
            calls[input[0] % Calls](input[1..]).GetAwaiter().GetResult();
        }
        catch (InvalidProtocolBufferException)
        {
            unreadable++; // gRPC answers this before the service sees anything
        }
        catch (RpcException e) when (Refusals.Contains(e.StatusCode))
        {
            refused++;
        }
    }

    public void Dispose()
    {
        foreach (string left in new[] { "/dev/shm/colo-fuzz-pool", "/dev/shm/colo-fuzz-fast" }.Where(Directory.Exists))
        {
            Directory.Delete(left, recursive: true);
        }
    }

    /// <summary>Receives one event and disconnects.</summary>
    private async Task WatchAsync(WatchRequest request)
    {
        using CancellationTokenSource hangUp = new();
        await service.Watch(request, new OneEvent(hangUp), new FuzzCall(hangUp.Token));
    }

    private sealed class OneEvent(CancellationTokenSource hangUp) : IServerStreamWriter<WatchEvent>
    {
        public WriteOptions? WriteOptions { get; set; }

        public Task WriteAsync(WatchEvent message)
        {
            _ = message.CalculateSize();
            return hangUp.CancelAsync();
        }

        public Task WriteAsync(WatchEvent message, CancellationToken cancellationToken) => WriteAsync(message);
    }

    private sealed class FuzzLifetime : IHostApplicationLifetime
    {
        public CancellationToken ApplicationStarted => CancellationToken.None;

        public CancellationToken ApplicationStopping => CancellationToken.None;

        public CancellationToken ApplicationStopped => CancellationToken.None;

        public void StopApplication()
        {
            // Nothing runs.
        }
    }
}
