using System.Text.Json;
using Colo.Agent.Cluster;
using Colo.Agent.Options;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Service;

public sealed class PrepareParser(AgentOptions options, ClusterAccess cluster)
{
    private const int BlockBytes = 4096;
    private const int MaxNameLength = 253;

    /// <summary>Well above the longest host:port and the longest path of a unix socket.</summary>
    private const int MaxAddressLength = 512;

    /// <summary>PATH_MAX.</summary>
    private const int MaxPathLength = 4096;

    public ReplicaSpec Parse(PrepareRequest request)
    {
        VolumeRef volume = ParseRef(request.Volume);
        Name(request.Name, "name");
        Name(request.Namespace, "namespace");
        Require(request.Role is Role.Primary or Role.Secondary, "role", "PRIMARY or SECONDARY", request.Role);
        Require(
            request.SizeBytes is >= BlockBytes and <= VolumeRules.MaxSizeBytes && request.SizeBytes % BlockBytes == 0,
            "size_bytes",
            $"a multiple of {BlockBytes} from {BlockBytes} to {VolumeRules.MaxSizeBytes}",
            request.SizeBytes);
        bool kubernetes = request.Arbiter?.Kubernetes ?? false;
        Require(!kubernetes || cluster.IsEnabled, "arbiter.kubernetes", "false: this agent was started without --kubernetes", true);
        Require(kubernetes || !cluster.IsEnabled, "arbiter.kubernetes", "true: an agent in a cluster does not use record files", false);
        string arbiter = kubernetes ? "" : request.Arbiter?.Directory is { Length: > 0 } given ? given : options.ArbiterDirectory;
        Require(
            kubernetes || (Path.IsPathFullyQualified(arbiter) && arbiter.Length <= MaxPathLength),
            "arbiter.directory",
            "an absolute path (the agent has no default)",
            arbiter);
        ReplicaSettings settings = ParseSettings(request.Settings);
        if (request.PlainExportName.Length > 0)
        {
            Name(request.PlainExportName, "plain_export_name");
        }

        Require(!request.GuestTcp || options.GuestListen.Length > 0, "guest_tcp", "false: this agent has no guest listener", true);
        return new(
            volume.Uid,
            volume.Term,
            request.Role,
            request.Name,
            request.Namespace,
            request.SizeBytes,
            request.Pool.Length > 0 ? request.Pool : "default",
            new(settings.Buffer.Medium, settings.Buffer.SizeLimit.Bytes, settings.Buffer.OnFull),
            Or(request.RecoveryPoint, RecoveryPoint.LatestWrite, "recovery_point"),
            ParsePeer(request.Peer),
            arbiter,
            settings.Resync.MaxBytesPerSecond,
            request.PlainExportName,
            request.GuestTcp,
            settings,
            kubernetes,
            request.WithoutCheckpoints,
            request.ReadOnlyVmDisk);
    }

    public static VolumeRef ParseRef(VolumeRef? volume)
    {
        Require(volume is not null, "volume", "uid and term", "nothing");
        ParseUid(volume!.Uid);
        Require(volume.Term >= 1, "volume.term", "1 or more", volume.Term);
        return volume;
    }

    public static string ParseUid(string uid)
    {
        try
        {
            VolumeRecordFile.ValidateUid(uid);
            return uid;
        }
        catch (ArgumentException e)
        {
            throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, $"volume.uid: {e.Message}", e);
        }
    }

    public static PeerSpec? ParsePeer(Peer? peer)
    {
        if (peer is null)
        {
            return null;
        }

        Require(peer.Node.Length <= MaxNameLength, "peer.node", $"at most {MaxNameLength} characters", peer.Node.Length);
        Require(IsAddress(peer.ReplicationAddress), "peer.replication_address", "host:port or unix:/path", peer.ReplicationAddress);
        Require(peer.ExportName.Length <= MaxNameLength, "peer.export_name", $"at most {MaxNameLength} characters", peer.ExportName.Length);
        Require(peer.QmpAddress.Length == 0 || IsAddress(peer.QmpAddress), "peer.qmp_address", "host:port or unix:/path", peer.QmpAddress);
        return new(peer.Node, peer.ReplicationAddress, peer.ExportName, peer.QmpAddress);
    }

    public static string ParseVerifyId(VerifyRequest request)
    {
        Require(request.Id.Length <= MaxNameLength, "id", $"at most {MaxNameLength} characters", request.Id.Length);
        Require(request.MaxBytesPerSecond >= 0, "max_bytes_per_second", "0 (no limit) or more", request.MaxBytesPerSecond);
        return request.Id;
    }

    /// <summary>They come from the reports of agents and only change an order, so an impossible one is skipped.</summary>
    public static BlockRange[] ParseFirstRanges(VerifyRequest request) =>
    [
        .. request.First
            .Where(r => r is { OffsetBytes: >= 0 and <= VolumeRules.MaxSizeBytes, LengthBytes: > 0 and <= VolumeRules.MaxSizeBytes })
            .Select(range => new BlockRange(range.OffsetBytes, range.LengthBytes)),
    ];

    public static T Or<T>(T given, T unspecified, string field)
        where T : struct, Enum
    {
        Require(Enum.IsDefined(given), field, string.Join(", ", Choice.Names<T>()), given);
        return EqualityComparer<T>.Default.Equals(given, default) ? unspecified : given;
    }

    private static ReplicaSettings ParseSettings(string json)
    {
        try
        {
            return ReplicaSettings.Parse(json.Length == 0 ? "{}" : json);
        }
        catch (JsonException e)
        {
            throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, $"settings: {Printable.Of(e.Message)}", e);
        }
    }

    private static void Name(string name, string field) =>
        Require(
            name.Length is > 0 and <= MaxNameLength
                && !name.AsSpan().ContainsAnyExcept("abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789._-"),
            field,
            $"1-{MaxNameLength} of [a-zA-Z0-9._-]",
            $"'{name}'");

    private static bool IsAddress(string text)
    {
        if (text.Length > MaxAddressLength)
        {
            return false;
        }

        if (text.StartsWith("unix:", StringComparison.Ordinal))
        {
            return Path.IsPathFullyQualified(text["unix:".Length..]);
        }

        int colon = text.LastIndexOf(':');
        return colon > 0 && ushort.TryParse(text.AsSpan(colon + 1), out ushort port) && port > 0;
    }

    private static void Require(bool condition, string field, string allowed, object given)
    {
        if (!condition)
        {
            throw new VolumeFaultException(VolumeFaultKind.InvalidArgument, $"{field}: expected {allowed}, got {given}");
        }
    }
}
