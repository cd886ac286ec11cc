using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Grpc.Core;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// Grows the volume of a claim that requests more, and then its PersistentVolume. The kubelet does the rest and sets the claim's capacity.
/// Conditions and Events are those of the stock resizer. The operator may crash between any two steps.
/// </summary>
internal sealed class Resizer(IKubernetes api, StorageWatch watch, DriverVolumes volumes, EventRecorder events, TimeProvider time)
    : IControllerSource, IReconciler
{
    private const string Resizing = "Resizing";
    private const string Failed = "ControllerResizeError";
    private const string NodePending = "FileSystemResizePending";

    /// <summary>Reads only caches. A growth takes about a second.</summary>
    private static readonly TimeSpan GrowthRecheck = TimeSpan.FromMilliseconds(500);

    /// <summary>The volume grows by itself when its pools have room.</summary>
    private static readonly TimeSpan FailureRecheck = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<Claim> claims = new(api, StorageResources.Claims, time);
    private readonly ResourceClient<V1PersistentVolume> persistentVolumes = new(api, StorageResources.PersistentVolumes, time);

    public IEnumerable<ControllerDefinition> DefineControllers() => [new(watch.GrowingClaims, this) { Synced = watch.Synced }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (watch.Claim(key) is not { IsBeingDeleted: false, Value.WantsToGrow: true } claim
            || watch.PersistentVolume(claim.Value.Spec.VolumeName) is not { } persistent
            || persistent.Value.VolumeName() is not { } name || persistent.Value.Spec.ClaimRef?.Uid != claim.Uid)
        {
            return ReconcileResult.Done;
        }

        long capacityBytes = persistent.Value.Spec.Capacity["storage"].ToInt64();
        if (capacityBytes >= claim.Value.RequestedBytes && HasCondition(claim, NodePending))
        {
            return ReconcileResult.Done;
        }

        // A resource quota counts the allocated resources. They must cover the volume before it grows, because a request can be lowered.
        if (claim.Value.Status!.AllocatedResources is { } allocated
            ? allocated.ToBytes() < claim.Value.RequestedBytes
            : !HasCondition(claim, Resizing, Failed))
        {
            claim = await ReportAsync(claim, name, Resizing, $"The volume {volumes.KeyOf(name)} grows.", token);
        }

        try
        {
            ByteQuantity wanted = VolumeOrder.ParseExpansion(new() { RequiredBytes = claim.Value.RequestedBytes });
            if (await volumes.GrowAsync(name, wanted, token) is not { } size)
            {
                await ReportAsync(claim, name, Resizing, $"The volume {volumes.KeyOf(name)} grows.", token);
                return ReconcileResult.After(GrowthRecheck);
            }

            if (capacityBytes < claim.Value.RequestedBytes)
            {
                JsonObject capacity = new() { ["capacity"] = new JsonObject { ["storage"] = size.ToString() } };
                await persistentVolumes.PatchIfUnchangedAsync(persistent, new() { ["spec"] = capacity }, null, token);
            }

            await ReportAsync(
                claim, name, NodePending, "The volume has grown. Its device and filesystem follow when a pod uses it.", token);
            return ReconcileResult.Done;
        }
        catch (RpcException e)
        {
            await ReportAsync(claim, name, Failed, e.Status.Detail, token);
            return ReconcileResult.After(FailureRecheck);
        }
    }

    /// <summary>Sets one of the three conditions, removes the other two, and sends an Event, once for each request.</summary>
    private async Task<Resource<Claim>> ReportAsync(
        Resource<Claim> claim, string name, string type, string message, CancellationToken token)
    {
        ClaimQuantity allocated = await AllocationAsync(claim.Value, name, token);

        // A message may contain the free space, which changes all the time. Older versions of Kubernetes have no allocated resources.
        ClaimStatus before = claim.Value.Status!;
        if (HasCondition(claim, type) && (before.AllocatedResources ?? allocated).ToBytes() == allocated.ToBytes())
        {
            return claim;
        }

        (string state, string reason) = type switch
        {
            Resizing => ("ControllerResizeInProgress", EventReason.Resizing),
            Failed => ("ControllerResizeInfeasible", EventReason.VolumeResizeFailed),
            _ => ("NodeResizePending", EventReason.FileSystemResizeRequired),
        };
        IEnumerable<JsonNode?> others = (before.Conditions ?? []).Where(c => !Is(c, Resizing, Failed, NodePending))
            .Select(c => JsonObject.Create(c));
        JsonObject condition = new()
        {
            ["type"] = type, ["status"] = "True", ["message"] = message, ["lastTransitionTime"] = time.GetUtcNow().UtcDateTime,
        };
        JsonObject status = new()
        {
            ["conditions"] = new JsonArray([.. others, condition]),
            ["allocatedResources"] = new JsonObject { ["storage"] = allocated.Storage },
            ["allocatedResourceStatuses"] = new JsonObject { ["storage"] = state },
        };

        // The kubelet writes the claim too, and the caches may lag.
        Resource<Claim> written = await claims.PatchIfUnchangedAsync(claim, new() { ["status"] = status }, "status", token);
        events.Record(StorageResources.Claims.ReferenceTo(claim), type == Failed ? EventType.Warning : EventType.Normal, reason, message);
        return written;
    }

    /// <summary>The request, or the size that the volume may still reach if that is larger by more than the rounding.</summary>
    private async Task<ClaimQuantity> AllocationAsync(Claim claim, string name, CancellationToken token)
    {
        long beforeBytes = claim.Status!.AllocatedResources?.ToBytes() ?? 0;
        long largestBytes = LargestBytes(volumes.Cached(name)?.Value);
        if (Math.Max(largestBytes, claim.RequestedBytes) < beforeBytes)
        {
            // The cache may lack a larger size. Until the status has observed the spec, a former size can still be recorded.
            Resource<ReplicatedVolume>? volume = await volumes.FindAsync(name, token);
            bool isObserved = volume?.Value.Status?.ObservedGeneration == volume?.Metadata.Generation;
            largestBytes = Math.Max(LargestBytes(volume?.Value), isObserved ? 0 : beforeBytes);
        }

        return largestBytes - claim.RequestedBytes >= VolumeRules.GrainBytes
            ? new(new ByteQuantity(largestBytes).ToString())
            : claim.Spec.Resources.Requests!;
    }

    private static long LargestBytes(ReplicatedVolume? volume) => Math.Max(volume?.Spec.Size.Bytes ?? 0, volume?.Status?.MinSizeBytes ?? 0);

    private static bool HasCondition(Resource<Claim> claim, params string[] types) =>
        (claim.Value.Status!.Conditions ?? []).Any(c => Is(c, types));

    private static bool Is(JsonElement condition, params string[] types) =>
        condition.TryGetProperty("type", out JsonElement type) && types.Contains(type.GetString(), StringComparer.Ordinal);
}
