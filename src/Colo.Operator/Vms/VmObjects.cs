using System.Collections.Concurrent;
using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Vms.Disks;
using Colo.Operator.Vms.Policies;
using Colo.Operator.Vms.Room;
using Colo.Operator.Volumes.Requests;
using Colo.Operator.Volumes;
using k8s;

namespace Colo.Operator.Vms;

/// <summary>The requests that the VM controller sends to the API server. Failures throw <see cref="ApiException"/>.</summary>
internal sealed class VmObjects(
    IKubernetes api, OperatorOptions options, VmPolicyController policies, AntiAffinityGroups groups, VmRooms rooms, ISiteHolds holds,
    TimeProvider time)
{
    /// <summary>The shortest grace period with which a pod stays until its kubelet has killed it.</summary>
    private const int KillGraceSeconds = 1;

    /// <summary>A kubelet that has not killed a pod after this time counts as down. It kills the containers when it is back.</summary>
    private static readonly TimeSpan KubeletTimeout = TimeSpan.FromSeconds(15);

    /// <summary>Short, because a guest may be waiting. The next reconcile repeats the request.</summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<ProtectedVirtualMachine> vms = new(api, VmWatch.Type, time) { RequestTimeout = RequestTimeout };
    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time) { RequestTimeout = RequestTimeout };
    private readonly ResourceClient<VmPod> pods = new(api, VmPods.Type, time) { RequestTimeout = RequestTimeout };

    public VmOptions Options => options.Vm;

    public VmPolicyController Policies => policies;

    public VmRooms Rooms => rooms;

    public ISiteHolds Holds => holds;

    public MigrationSlots Migrations { get; } = new();

    public AntiAffinityGroups Groups => groups;

    /// <summary>The <see cref="Control.VmOutcome.UpToken"/> of each VM, by its UID. A stored one would outlive a loss of power.</summary>
    public ConcurrentDictionary<string, long?> UpTokens { get; } = new(StringComparer.Ordinal);

    public VmSecrets Secrets { get; } = new(api, time);

    public FinalizerPatcher<ProtectedVirtualMachine> Finalizers { get; } = new(api, VmWatch.Type, time);

    public Task<Resource<ProtectedVirtualMachine>?> FindAsync(ObjectKey vm, CancellationToken token) => vms.FindAsync(vm, token);

    public EvictionBudget NewEvictionBudget() => new(api, time, RequestTimeout);

    public DiskProvisioner NewDiskProvisioner() => new(vms, volumes, time);

    /// <summary>A compare-and-swap. It fails if anything in the object has changed since <paramref name="seen"/>.</summary>
    public Task<Resource<ProtectedVirtualMachine>> ReplaceStatusAsync(
        Resource<ProtectedVirtualMachine> seen, VmStatus status, CancellationToken token) => vms.JsonPatchAsync(
        seen.Key,
        [
            Step("replace", "/metadata/resourceVersion", seen.ResourceVersion),
            Step("add", "/status", JsonSerializer.SerializeToNode(status, VolumeDocument.JsonOptions)),
        ],
        "status", token);

    public Task RequestSwitchoverAsync(ObjectKey volume, string node, CancellationToken token) => volumes.MergePatchAsync(
        volume,
        Annotate(new()
        {
            [RequestAnnotation.Switchover] = node,
            [RequestAnnotation.Switchover + RequestAnnotation.RequestedAt] = time.GetUtcNow().ToString("O", CultureInfo.InvariantCulture),
        }),
        subresource: null, token);

    public async Task<IReadOnlyList<Resource<VmPod>>> ListPodsAsync(string vmUid, CancellationToken token) =>
        (await pods.ListAsync(
            new() { Namespace = options.Namespace, LabelSelector = $"{VmPods.UidLabel}={vmUid}", IsTrusted = true }, token)).Items;

    public async Task CreatePodAsync(JsonNode manifest, CancellationToken token)
    {
        try
        {
            // An earlier attempt may have created it.
            await pods.CreateAsync(options.Namespace, manifest, token).OrNullAsync(ApiErrorKind.AlreadyExists);
        }
        catch (ApiException e)
            when (e.Kind == ApiErrorKind.Forbidden && e.Message.Contains("no PriorityClass with name", StringComparison.Ordinal))
        {
            // A VM without its priority is better than one that cannot fail over.
            manifest["spec"]!.AsObject().Remove("priorityClassName");
            await pods.CreateAsync(options.Namespace, manifest, token);
        }
    }

    /// <summary>Call it until the pod is gone.</summary>
    public Task KillPodAsync(Resource<VmPod> pod, CancellationToken token) =>
        pod.Metadata.DeletionGracePeriodSeconds switch
        {
            null or > KillGraceSeconds => pods.DeleteAsync(pod.Key, pod.Uid, KillGraceSeconds, token),
            > 0 when time.GetUtcNow().UtcDateTime - pod.Metadata.DeletionTimestamp?.ToUniversalTime() > KubeletTimeout =>
                pods.DeleteAtOnceAsync(pod.Key, pod.Uid, token),
            _ => Task.CompletedTask,
        };

    /// <summary>The kubelet then restarts only the keeper.</summary>
    public Task BeginKeeperUpgradeAsync(Resource<VmPod> pod, CancellationToken token) => pods.JsonPatchAsync(
        pod.Key,
        [
            Step("replace", "/spec/initContainers/0/image", Options.Image),
            Step(
                "add", "/metadata/annotations/" + VmPods.ReplacedKeeperAnnotation.Replace("/", "~1", StringComparison.Ordinal),
                pod.Value.Keeper?.ContainerId ?? ""),
        ],
        subresource: null, token);

    public Task EndKeeperUpgradeAsync(Resource<VmPod> pod, CancellationToken token) =>
        pods.MergePatchAsync(pod.Key, Annotate(new() { [VmPods.ReplacedKeeperAnnotation] = null }), subresource: null, token);

    private static JsonObject Annotate(JsonObject annotations) => new() { ["metadata"] = new JsonObject { ["annotations"] = annotations } };

    private static JsonObject Step(string op, string path, JsonNode? value) => new() { ["op"] = op, ["path"] = path, ["value"] = value };
}
