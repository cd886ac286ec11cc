using System.Buffers;
using Colo.Agent.Options;
using Colo.Csi;
using Grpc.Core;
using static Colo.Agent.Csi.NodeErrors;
using Mode = Colo.Csi.VolumeCapability.Types.AccessMode.Types.Mode;
using Rpc = Colo.Csi.NodeServiceCapability.Types.RPC.Types.Type;

namespace Colo.Agent.Csi;

/// <summary>A validated request to stage a volume.</summary>
internal sealed record StageRequest(string Name, string StagingPath, VolumeCapability Capability)
{
    public bool IsBlock => Capability.Mount is null;

    /// <summary>Empty for a raw block device.</summary>
    public string Filesystem => IsBlock ? "" : VolumeCapabilities.FilesystemOf(Capability.Mount);

    public IEnumerable<string> MountFlags => Capability.Mount?.MountFlags.SelectMany(flags => flags.Split(',')) ?? [];

    public bool IsShared => VolumeCapabilities.IsShared(Capability);

    public bool IsForOnePod => Capability.AccessMode.Mode == Mode.SingleNodeSingleWriter;

    public bool IsReadOnly => Capability.AccessMode.Mode == Mode.SingleNodeReaderOnly || MountFlags.Contains("ro", StringComparer.Ordinal);
}

/// <summary>The CSI Node service. Validates each request and limits its wait. <see cref="StagedVolumes"/> does the work.</summary>
internal sealed class NodeService(AgentOptions options, StagedVolumes volumes) : Node.NodeBase
{
    /// <summary>The limit of a Kubernetes object's name.</summary>
    private const int MaxNameLength = 253;

    /// <summary>The kubelet's paths have about 200 characters. Two of this length fit into a request to the keeper.</summary>
    private const int MaxPathLength = 4095;

    /// <summary>The kernel accepts one page of options.</summary>
    private const int MaxMountFlagsLength = 4095;

    /// <summary>The kubelet waits two minutes and retries. An earlier answer shows the user sooner why the pod waits.</summary>
    private static readonly TimeSpan MaxWait = TimeSpan.FromSeconds(30);

    private static readonly SearchValues<char> NameCharacters = SearchValues.Create("abcdefghijklmnopqrstuvwxyz0123456789.-");

    /// <summary>These make mount(8) do something other than mounting the device.</summary>
    private static readonly string[] ForbiddenFlags =
        ["bind", "rbind", "move", "remount", "loop", "offset", "sizelimit", "helper", "nofail"];

    public override Task<NodeGetInfoResponse> NodeGetInfo(NodeGetInfoRequest request, ServerCallContext context) =>
        Task.FromResult(new NodeGetInfoResponse
        {
            NodeId = options.NodeName,
            MaxVolumesPerNode = Contracts.NodeStatus.MaxFronts,
            AccessibleTopology = new()
            {
                Segments = { [CsiDriver.TopologyKey] = options.NodeName, [CsiDriver.PresenceKey] = CsiDriver.Present },
            },
        });

    /// <remarks>Without VOLUME_MOUNT_GROUP, the kubelet applies a pod's fsGroup itself.</remarks>
    public override Task<NodeGetCapabilitiesResponse> NodeGetCapabilities(NodeGetCapabilitiesRequest request, ServerCallContext context)
    {
        Rpc[] supported = [Rpc.StageUnstageVolume, Rpc.GetVolumeStats, Rpc.VolumeCondition, Rpc.SingleNodeMultiWriter, Rpc.ExpandVolume];
        return Task.FromResult(new NodeGetCapabilitiesResponse
        {
            Capabilities = { supported.Select(type => new NodeServiceCapability { Rpc = new() { Type = type } }) },
        });
    }

    public override async Task<NodeStageVolumeResponse> NodeStageVolume(NodeStageVolumeRequest request, ServerCallContext context)
    {
        StageRequest stage = ParseStage(request.VolumeId, request.StagingTargetPath, request.VolumeCapability);
        using CancellationTokenSource wait = LimitWait(context);
        await volumes.StageAsync(stage, wait.Token);
        return new();
    }

    public override async Task<NodeUnstageVolumeResponse> NodeUnstageVolume(NodeUnstageVolumeRequest request, ServerCallContext context)
    {
        using CancellationTokenSource wait = LimitWait(context);
        await volumes.UnstageAsync(ParseName(request.VolumeId), ParsePath("staging_target_path", request.StagingTargetPath), wait.Token);
        return new();
    }

    public override async Task<NodePublishVolumeResponse> NodePublishVolume(NodePublishVolumeRequest request, ServerCallContext context)
    {
        string target = ParsePath("target_path", request.TargetPath);
        StageRequest stage = ParseStage(request.VolumeId, request.StagingTargetPath, request.VolumeCapability);
        using CancellationTokenSource wait = LimitWait(context);
        await volumes.PublishAsync(stage, target, request.Readonly || stage.IsReadOnly, wait.Token);
        return new();
    }

    public override async Task<NodeUnpublishVolumeResponse> NodeUnpublishVolume(
        NodeUnpublishVolumeRequest request, ServerCallContext context)
    {
        using CancellationTokenSource wait = LimitWait(context);
        await volumes.UnpublishAsync(ParseName(request.VolumeId), ParsePath("target_path", request.TargetPath), wait.Token);
        return new();
    }

    /// <remarks>The path needs no further validation, because it must equal a stored one.</remarks>
    public override Task<NodeGetVolumeStatsResponse> NodeGetVolumeStats(NodeGetVolumeStatsRequest request, ServerCallContext context) =>
        request.VolumePath.Length == 0
            ? throw Invalid("volume_path is missing.")
            : volumes.StatsAsync(ParseName(request.VolumeId), request.VolumePath, context.CancellationToken);

    /// <remarks>The path is not used. A volume has one device on a node, and the kubelet's versions name it by different paths.</remarks>
    public override async Task<NodeExpandVolumeResponse> NodeExpandVolume(NodeExpandVolumeRequest request, ServerCallContext context)
    {
        string name = request.VolumePath.Length == 0 ? throw Invalid("volume_path is missing.") : ParseName(request.VolumeId);
        using CancellationTokenSource wait = LimitWait(context);
        return new() { CapacityBytes = await volumes.ExpandAsync(name, request.CapacityRange?.RequiredBytes ?? 0, wait.Token) };
    }

    /// <summary>Ends before the caller's deadline, so that the caller receives the reason instead of a timeout.</summary>
    private static CancellationTokenSource LimitWait(ServerCallContext context)
    {
        CancellationTokenSource wait = CancellationTokenSource.CreateLinkedTokenSource(context.CancellationToken);
        wait.CancelAfter(TimeSpan.FromTicks(Math.Clamp((context.Deadline - DateTime.UtcNow).Ticks / 2, 0, MaxWait.Ticks)));
        return wait;
    }

    private StageRequest ParseStage(string name, string stagingPath, VolumeCapability? capability)
    {
        if (VolumeCapabilities.WhyUnsupported(capability) is { } reason)
        {
            throw Invalid(reason);
        }

        StageRequest request = new(ParseName(name), ParsePath("staging_target_path", stagingPath), capability!);
        if (request.MountFlags.Sum(flag => flag.Length + 1) > MaxMountFlagsLength
            || request.MountFlags.Any(flag => flag.Any(char.IsControl)))
        {
            throw Invalid($"The mount options must have at most {MaxMountFlagsLength} characters, and no control characters.");
        }

        return request.MountFlags.Select(flag => flag.Split('=')[0]).FirstOrDefault(IsForbidden) is { } forbidden
            ? throw Invalid($"The mount option '{forbidden}' is not allowed. Use options of the filesystem, such as noatime or discard.")
            : request;
    }

    private static bool IsForbidden(string flag) =>
        ForbiddenFlags.Contains(flag, StringComparer.Ordinal) || flag.StartsWith("x-mount.", StringComparison.OrdinalIgnoreCase);

    private static string ParseName(string name) =>
        name.Length is > 0 and <= MaxNameLength && char.IsAsciiLetterOrDigit(name[0]) && !name.AsSpan().ContainsAnyExcept(NameCharacters)
            ? name
            : throw Invalid($"volume_id must be the name of a ReplicatedVolume: 1 to {MaxNameLength} of [a-z0-9.-].");

    /// <summary>The keeper shares only these two directories with the kubelet.</summary>
    private string ParsePath(string field, string path)
    {
        string root = Path.GetFullPath(options.Csi.KubeletDirectory);
        string pods = Path.Combine(root, "pods/"), plugins = Path.Combine(root, "plugins/");
        return path.Length <= MaxPathLength && !path.Any(char.IsControl)
            && (path.StartsWith(pods, StringComparison.Ordinal) || path.StartsWith(plugins, StringComparison.Ordinal))
            && !path.Split('/').Skip(1).Any(part => part is "" or "." or "..")
                ? path
                : throw Invalid(
                    $"{field} must be a path below {pods} or {plugins}, without '.', '..' or empty parts. "
                    + "If the kubelet uses another directory, set the chart's csi.kubeletDirectory.");
    }

    private static RpcException Invalid(string text) => Error(StatusCode.InvalidArgument, text);
}
