using System.Globalization;
using System.Text.Json;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Vms;

/// <summary>The part of a VM's pod that the operator reads.</summary>
internal sealed record VmPod(VmPodSpec Spec, VmPodStatus? Status = null)
{
    public string? KeeperImage => KeeperSpec?.Image;

    /// <summary>A pod's capabilities cannot change. Without SETUID, a current keeper cannot start its reader.</summary>
    public bool FitsCurrentKeeper =>
        KeeperSpec?.SecurityContext?.Capabilities is not { } limited || limited.Add?.Contains("SETUID", StringComparer.Ordinal) == true;

    public ContainerStatus? Keeper => Status?.InitContainerStatuses?.FirstOrDefault(c => c.Name == VmPods.Keeper);

    public ContainerStatus? Qemu => Status?.ContainerStatuses?.FirstOrDefault(c => c.Name == VmPods.Qemu);

    private ContainerSpec? KeeperSpec => Spec.InitContainers?.FirstOrDefault(c => c.Name == VmPods.Keeper);
}

internal sealed record VmPodSpec(IReadOnlyList<ContainerSpec>? InitContainers, string NodeName = "");

internal sealed record ContainerSpec(string Name, string? Image, ContainerSecurity? SecurityContext = null);

internal sealed record ContainerSecurity(ContainerCapabilities? Capabilities = null);

internal sealed record ContainerCapabilities(IReadOnlyList<string>? Add = null);

internal sealed record VmPodStatus(
    string? Phase, string? Reason, string? Message, IReadOnlyList<ContainerStatus>? InitContainerStatuses,
    IReadOnlyList<ContainerStatus>? ContainerStatuses, IReadOnlyList<PodAddress>? PodIPs = null);

internal sealed record PodAddress(string? Ip);

internal sealed record ContainerStatus(string Name, string? ContainerId, ContainerState? State);

internal sealed record ContainerState(ContainerDetail? Waiting, ContainerDetail? Terminated);

internal sealed record ContainerDetail(string? Reason, string? Message, int ExitCode);

internal static class VmPods
{
    /// <summary>Label on a VM's pod. The UID of the VM.</summary>
    public const string UidLabel = "colo.dev/vm-uid";

    /// <summary>Label on a VM's pod. The token of its instance in <c>status.record</c>.</summary>
    public const string TokenLabel = "colo.dev/vm-token";

    /// <summary>Label on a VM's pod. The name of the VM.</summary>
    public const string NameLabel = "colo.dev/vm-name";

    /// <summary>Label on a VM's pod. The namespace of the VM.</summary>
    public const string NamespaceLabel = "colo.dev/vm-namespace";

    /// <summary>Label on a VM's pod. Its guest is on the pod network. The chart's NetworkPolicies select it.</summary>
    public const string PodNetworkLabel = "colo.dev/pod-network";

    /// <summary>The value of <see cref="PodNetworkLabel"/> with which only the VM's own NetworkPolicy opens ports.</summary>
    public const string HasOwnPolicy = "own-policy";

    /// <summary>
    /// Annotation on a VM's pod. The ID of the keeper's former container, from a change of the image until the new keeper runs.
    /// </summary>
    public const string ReplacedKeeperAnnotation = "colo.dev/replaced-keeper";

    /// <summary>The reason with which a kubelet rejects a pod.</summary>
    public const string OutOfCpu = "OutOfcpu";

    public const string Keeper = "keeper";
    public const string Qemu = "qemu";

    /// <summary>A node chooses these texts, and the VM's status repeats them several times.</summary>
    private const int MaxMessageLength = 600;

    public static ResourceType<VmPod> Type { get; } = new("", "v1", "pods", JsonSerializerOptions.Web) { Kind = "Pod" };

    public static string NameOf(string vmUid, long token) => "vm-" + VmDirectory.NameOf(vmUid, token);

    public static string? VmUid(this Resource<VmPod> pod) => pod.Metadata.Labels.Find(UidLabel);

    public static long Token(this Resource<VmPod> pod) =>
        long.TryParse(pod.Metadata.Labels.Find(TokenLabel), CultureInfo.InvariantCulture, out long token) ? token : 0;

    public static ObjectKey? VmKey(this Resource<VmPod> pod) =>
        (pod.Metadata.Labels.Find(NamespaceLabel), pod.Metadata.Labels.Find(NameLabel)) is ({ Length: > 0 } space, { Length: > 0 } name)
            ? new(space, name)
            : null;

    public static string? ReplacedKeeper(this Resource<VmPod> pod) => pod.Metadata.Annotations.Find(ReplacedKeeperAnnotation);

    public static HostedInstance ToInstance(this Resource<VmPod> pod)
    {
        (HostedState state, string message) = EndOf(pod.Value) is { } end ? (HostedState.Ended, end)
            : pod.IsBeingDeleted ? (HostedState.Terminating, "")
            : (HostedState.Present, WaitOf(pod));
        return new(pod.Token(), state, Printable.Of(message, MaxMessageLength))
        {
            IsKeeperUpgrading = pod.ReplacedKeeper() is not null,
            ExitCode = pod.Value.Qemu?.State?.Terminated?.ExitCode,
        };
    }

    private static string? EndOf(VmPod pod) => pod switch
    {
        { Status: { Phase: "Failed", Reason: "OutOfmemory" } status } => $"the node has too little free memory ({status.Message})",
        { Status: { Phase: "Failed", Reason: OutOfCpu } status } =>
            $"the node has too little free CPU ({status.Message}). The next pod there requests only a tenth of each core, and may be slow",
        { Status: { Phase: "Failed", Reason.Length: > 0 } status } => $"the kubelet ended its pod ({Join(status.Reason, status.Message)})",
        { Qemu.State.Terminated.Reason: "OOMKilled" } => "QEMU ran out of memory",
        { Qemu.State.Terminated: { } qemu } => Join($"QEMU exited with code {qemu.ExitCode}", qemu.Message),
        { Status.Phase: "Failed" or "Succeeded" } => "its pod has ended",
        _ => null,
    };

    private static string WaitOf(Resource<VmPod> pod) =>
        (pod.Value.Keeper?.State?.Waiting ?? pod.Value.Qemu?.State?.Waiting) is { } waiting
            ? $"the pod {pod.Key} waits ({Join(waiting.Reason, waiting.Message)})"
            : pod.Value.Keeper is null ? $"the pod {pod.Key} waits for its kubelet" : "";

    private static string Join(string? reason, string? message) =>
        string.IsNullOrWhiteSpace(message) ? reason ?? "" : $"{reason}: {message.Trim().ReplaceLineEndings(" ")}";
}
