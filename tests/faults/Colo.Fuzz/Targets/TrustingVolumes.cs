using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Fuzz.Targets;

/// <summary>Fake volumes that check every value that the real ones trust the service to have validated.</summary>
internal sealed class TrustingVolumes(AgentOptions options) : IReplicaRegistry
{
    private const int MaxTextLength = 253;
    private const int MaxAddressLength = 512;

    public long Trusted { get; private set; }

    public Task<(VolumeStatus Status, bool Created)> PrepareAsync(ReplicaSpec spec, CreatePolicy policy, CancellationToken token)
    {
        Trust(new VolumeRef { Uid = spec.Uid, Term = spec.Term });
        Require(Enum.IsDefined(policy) && Enum.IsDefined(spec.RecoveryPoint) && spec.Role is Role.Primary or Role.Secondary,
            "an undefined enum value");
        Require(
            Enum.IsDefined(spec.Buffer.Medium) && Enum.IsDefined(spec.Buffer.OnFull) && spec.Buffer.LimitBytes > 0, "an invalid buffer");
        Require(spec.SizeBytes >= 4096 && spec.SizeBytes % 4096 == 0 && spec.ResyncBytesPerSecond >= 0,
            $"size {spec.SizeBytes}, rate {spec.ResyncBytesPerSecond}");
        Require(new[] { spec.Name, spec.Namespace, spec.PlainExportName }.All(n => n.Length <= MaxTextLength), "a name that is too long");
        Require(!spec.ArbiterKubernetes && Path.IsPathFullyQualified(spec.ArbiterDirectory) && spec.ArbiterDirectory.Length <= 4096,
            $"a record in '{spec.ArbiterDirectory}'");
        if (!options.Pools.TryGetValue(spec.Pool, out string? directory))
        {
            throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, "pool: there is no such pool");
        }

        string pool = directory + Path.DirectorySeparatorChar;
        ReplicaFiles paths = new(options, new BufferMemory(options), spec.Pool, spec.Uid);
        Require(new[] { paths.Disk, paths.State }.All(p => Path.GetFullPath(p).StartsWith(pool, StringComparison.Ordinal)),
            $"{paths.Disk} leaves {pool}");
        Require(Path.GetDirectoryName(Path.GetFullPath(paths.GuestSocket)) == Path.GetFullPath(options.SocketDirectory),
            $"{paths.GuestSocket}");
        Check(spec.Peer);

        VolumeStatus status = new() { Uid = spec.Uid };
        spec.Fill(status);
        return Task.FromResult((status, true));
    }

    public Task<VolumeStatus> StartAsync(VolumeRef volume, PeerSpec? peer, ResyncMode resync, CancellationToken token)
    {
        Require(Enum.IsDefined(resync), $"resync {resync}");
        Check(peer);
        return Answer(volume);
    }

    public Task<CheckpointReply> CheckpointAsync(VolumeRef volume, CancellationToken token)
    {
        Trust(volume);
        return Task.FromResult(new CheckpointReply());
    }

    public Task<VolumeStatus> StartVerifyAsync(VolumeRef volume, string id, long bytesPerSecond, IReadOnlyList<BlockRange> first)
    {
        Require(id.Length <= MaxTextLength && bytesPerSecond >= 0, $"verify with {bytesPerSecond} bytes a second");
        return Answer(volume);
    }

    public ReplicaError? GetError(VolumeRef volume)
    {
        Trust(volume);
        return null;
    }

    public Task<VolumeStatus> StopAsync(
        VolumeRef volume, bool failover, RecoveryTarget recovery, bool waitForSecondary, CancellationToken token)
    {
        Require(Enum.IsDefined(recovery.Point), $"recovery point {recovery.Point}");
        return Answer(volume);
    }

    public async Task<CheckPromotionReply> CheckPromotionAsync(
        VolumeRef volume, RecoveryTarget recovery, bool acceptDataLoss, CancellationToken token)
    {
        Require(Enum.IsDefined(recovery.Point), $"recovery point {recovery.Point}");
        await Answer(volume);
        return new();
    }

    public Task<VolumeStatus> AttachSecondaryAsync(
        VolumeRef volume, PeerSpec? peer, ResyncMode resync, bool wait, CancellationToken token) =>
        StartAsync(volume, peer, resync, token);

    public Task<VolumeStatus> DetachSecondaryAsync(VolumeRef volume, string node, CancellationToken token) => Answer(volume);

    public Task ReleaseAsync(VolumeRef volume, CancellationToken token) => Answer(volume);

    public Task DeleteAsync(DeleteRequest request, CancellationToken token) => Answer(request.Volume);

    public IReadOnlyList<VolumeStatus> Status(string uid)
    {
        if (uid.Length > 0)
        {
            Trust(new VolumeRef { Uid = uid, Term = 1 });
        }

        return [];
    }

    public int Count => 0;

    public IReadOnlyList<string> VolumesThatMustStay() => [];

    public StalledDisk? FindStall(string uid, long fencingToken) => null;

    public long ProvisionedBytes(string pool) => 0;

    public VolumeCounters? Counters(string uid) => null;

    private Task<VolumeStatus> Answer(VolumeRef volume)
    {
        Trust(volume);
        return Task.FromResult(new VolumeStatus { Uid = volume.Uid });
    }

    private void Trust(VolumeRef volume)
    {
        Require(volume.Uid.Length is > 0 and <= 63 && volume.Uid.All(c => c is (>= 'a' and <= 'z') or (>= '0' and <= '9') or '-'),
            $"uid '{volume.Uid}'");
        Require(volume.Term >= 1, $"term {volume.Term}");
        Trusted++;
    }

    private static void Check(PeerSpec? peer) => Require(
        peer is null
            || new[] { peer.Node, peer.ReplicationAddress, peer.ExportName, peer.QmpAddress }.All(t => t.Length <= MaxAddressLength),
        "a peer name that is too long");

    private static void Require(bool holds, string what)
    {
        if (!holds)
        {
            // The service turns this into INTERNAL, which the target reports.
            throw new FuzzFailureException($"handed to the volumes: {what}");
        }
    }
}
