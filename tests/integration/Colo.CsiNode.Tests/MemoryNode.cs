using System.Collections.Concurrent;
using Colo.Agent.Csi;
using Colo.Agent.Options;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Fronts;
using Colo.Testing;
using Grpc.Core;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.CsiNode.Tests;

/// <summary>The agent's CSI services in this process. Sockets, devices and mounts are real. The volumes are disks in memory.</summary>
public sealed class MemoryNode : IAsyncLifetime, IVolumeFronts, IVolumeLookup
{
    private readonly ConcurrentDictionary<string, MemoryVolume> all = new(StringComparer.Ordinal);
    private StagedVolumes volumes = null!;
    private CsiServer server = null!;

    internal TestNode Node { get; } = new();

    internal TimeSpan AbandonTimeout { get; init; } = TimeSpan.FromMinutes(5);

    internal TimeSpan DeviceReuseDelay { get; init; }

    internal TimeSpan WatchInterval { get; init; } = TimeSpan.FromSeconds(1);

    internal FrontReports Reports { get; } = new();

    public async ValueTask InitializeAsync()
    {
        await Node.StartToolsAsync();
        CsiOptions options = new()
        {
            KubeletDirectory = Node.Options.KubeletDirectory, RunDirectory = Node.Options.RunDirectory, AbandonTimeout = AbandonTimeout,
            MaxDirtyMib = 8, DeviceReuseDelay = DeviceReuseDelay, CgroupDirectory = Node.Cgroups,
        };
        volumes = new(options, this, this, Reports, TimeProvider.System, NullLogger<StagedVolumes>.Instance)
        {
            WatchInterval = WatchInterval,
        };
        server = new(new() { NodeName = "node-a", Csi = options }, volumes, NullLoggerFactory.Instance);
        await volumes.StartAsync(CancellationToken.None);
        await server.StartAsync(CancellationToken.None);
    }

    public async ValueTask DisposeAsync()
    {
        await server.StopAsync(CancellationToken.None);
        await server.DisposeAsync();
        await volumes.StopAsync(CancellationToken.None);
        await Node.DisposeAsync();
    }

    internal (Claim Claim, MemoryVolume Volume) Create(string kind)
    {
        const int SmallestXfsBytes = 301 << 20;
        string name = Claim.NewName();
        return (new(Node, name, kind), all[name] = new(kind == "xfs" ? SmallestXfsBytes : 16 << 20));
    }

    IVolumeFront IVolumeFronts.Open(FrontSpec spec) => all[spec.Name].Open(spec);

    Task<FrontSpec> IVolumeLookup.FindAsync(string name, ConsumerAccess access, CancellationToken token) =>
        all.TryGetValue(name, out MemoryVolume? volume)
            ? Task.FromResult(new FrontSpec("default", name, "uid-" + name, volume.Disk.LengthBytes, access, 0))
            : throw new RpcException(new(StatusCode.NotFound, name));
}

internal sealed class MemoryVolume(int lengthBytes)
{
    public MemoryDisk Disk { get; } = new(lengthBytes);

    /// <summary>Applies to the next front.</summary>
    public Task<long> Grant { get; set; } = Task.FromResult(1L);

    public bool IsNodeFull { get; set; }

    public string? SharedWith { get; set; }

    /// <summary>The open front.</summary>
    public MemoryFront? Front { get; private set; }

    /// <summary>A block of zeroes counts as a hole.</summary>
    public bool IsHole(long offsetBytes) => !Disk.Content.Slice((int)offsetBytes & ~4095, 4096).ContainsAnyExcept((byte)0);

    public MemoryFront Open(FrontSpec spec) => IsNodeFull
        ? throw new TooManyFrontsException("The node is full.")
        : Front = Front is null ? new(this, spec) : throw new InvalidOperationException("the volume has an open front");

    internal sealed class MemoryFront(MemoryVolume volume, FrontSpec spec) : IVolumeFront
    {
        public FrontSpec Spec => spec;

        public Task<long> Granted { get; } = volume.Grant;

        public bool IsRevoked { get; set; }

        public string? PrimaryFault { get; set; }

        public string? Obstacle => IsRevoked ? "The grant was revoked." : Granted.IsCompleted ? PrimaryFault : "node-b uses the volume.";

        public long LengthBytes => volume.Disk.LengthBytes;

        public DeviceCapabilities Capabilities => volume.Disk.Capabilities;

        public Task<string?> ConfirmGrantAsync(CancellationToken token) => Task.FromResult(volume.SharedWith);

        public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
            Run(disk => disk.ReadAsync(offsetBytes, destination));

        public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            Run(disk => disk.WriteAsync(offsetBytes, source, flags));

        public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            Run(disk => disk.WriteZeroesAsync(range, flags));

        public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
            Run(disk => disk.DiscardAsync(range, flags));

        public ValueTask<BlockStatus> FlushAsync() => Run(disk => disk.FlushAsync());

        public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
            Run(disk => disk.GetExtentsAsync(range, extents, maxExtents));

        public ValueTask DisposeAsync()
        {
            (IsRevoked, volume.Front) = (true, null);
            return ValueTask.CompletedTask;
        }

        private ValueTask<BlockStatus> Run(Func<MemoryDisk, ValueTask<BlockStatus>> request) =>
            IsRevoked ? new(BlockStatus.IoError) : request(volume.Disk);
    }
}
