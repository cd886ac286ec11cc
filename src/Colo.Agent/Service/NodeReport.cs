using Colo.Agent.Cluster;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Linux;
using Google.Protobuf.WellKnownTypes;

namespace Colo.Agent.Service;

public sealed class NodeReport(
    AgentOptions options,
    AgentIdentity identity,
    BoundAddresses addresses,
    PoolProbe pools,
    IReplicaRegistry volumes,
    BufferMemory memory,
    FrontReports fronts,
    IHostApplicationLifetime lifetime)
{
    /// <summary>This many dead mounts fit into the status even beside the largest number of fronts.</summary>
    private const int MinDeadMounts = 64;

    /// <inheritdoc cref="FrontReports.Changed"/>
    public Task FrontsChanged => fronts.Changed;

    public NodeStatus Now()
    {
        NodeStatus node = new()
        {
            Node = options.NodeName,
            Version = BuildVersion.Full,
            ReplicationAddress = addresses.Replication,
            GuestAddress = addresses.Guest,
            LinkAddresses = { addresses.Links ?? [] },
            IsConfigured = pools.IsWithoutStorage || addresses.Links is not null,
            Instance = identity.Instance,
            BootId = BootId.Current,
            Started = identity.Started.ToTimestamp(),
            ApiLevel = AgentApiLevel.Current,
            CanFill = true,
            CanImport = true,
            CanHandOver = true,
            CanSnapshot = true,
            BufferMemoryBytes = memory.TotalBytes,
            BufferMemoryReservedBytes = memory.ReservedBytes,
            FreeVolumes = Math.Max(0, options.Limits.MaxVolumes - volumes.Count),
            UnreachableVolumes = { fronts.Unreachable.All() },

            // Keep this order. A list that lacks the fronts that a shutdown has closed must be marked as stopping.
            Fronts = { fronts.All() },
            Stopping = lifetime.ApplicationStopping.IsCancellationRequested,
        };

        // The control plane limits the size of this status. Two UIDs take less room than one front.
        node.GuestVolumes.AddRange(volumes.VolumesThatMustStay().Take(2 * (NodeStatus.MaxFronts - node.Fronts.Count)));
        int unusedFronts = NodeStatus.MaxFronts - node.Fronts.Count - (node.GuestVolumes.Count / 2);
        node.DeadMounts.AddRange(fronts.DeadMounts().Take(MinDeadMounts + unusedFronts));
        node.Pools.AddRange(pools.All.Select(StatusOf));
        return node;
    }

    private PoolStatus StatusOf(PoolHealth p)
    {
        PoolStatus status = new()
        {
            Name = p.Name,
            Directory = p.Directory,
            Healthy = p.IsHealthy,
            TimedOut = p.HasTimedOut,
            Message = p.Message,
            ProbeLatency = p.Latency.ToDuration(),
            FreeBytes = p.FreeBytes,
            TotalBytes = p.TotalBytes,
            MaxFileBytes = p.MaxFileBytes,
            ProvisionedBytes = volumes.ProvisionedBytes(p.Name) + p.Snapshots.WithheldBytes,
            SnapshotBytes = p.Snapshots.UsedBytes,
            LacksSnapshotRoom = p.Snapshots.IsNearlyExhausted,
            Overcommitted = p.Snapshots.IsOvercommitted,
            CapacityBytes = options.LimitsOf(p.Name).CapacityOf(p.TotalBytes),
            MinFreeBytes = p.MinFreeBytes,
        };
        if (p.RepairedBlocks is { } repaired)
        {
            status.RepairedBlocks = repaired;
        }

        return status;
    }
}
