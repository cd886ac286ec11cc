using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Volumes.Status;
using k8s;

namespace Colo.Operator.Volumes.Adoption;

/// <summary>Carries out the plans of <see cref="AdoptionPlanner"/>, before the volume's own reconcile can create an empty disk.</summary>
internal sealed class Adopter(
    IKubernetes api, ClusterWatch cluster, FormerCopies former, StatusPublisher publisher, VolumeEventSender events, TimeProvider time)
{
    private readonly ResourceClient<ReplicatedVolume> volumes = new(api, ResourceVolumes.Type, time);

    /// <returns>False if the volume must not be reconciled yet.</returns>
    public async Task<bool> SettleAsync(VolumeSession session, CancellationToken token)
    {
        if (cluster.IsImpostor(session.Volume))
        {
            await RejectAsync(session, token);
            return false;
        }

        if (AdoptionPlanner.IsSettled(session.Volume.Value))
        {
            return true;
        }

        IReadOnlyList<FormerCopy> copies = former.Named(session.Volume.Key);
        switch (AdoptionPlanner.Plan(await former.ObserveAsync(session.Volume, copies, token)))
        {
            case AdoptionPlan.Wait wait:
                await WaitAsync(session, wait.Message, token);
                return false;
            case AdoptionPlan.StartEmpty:
                JsonObject metadata = Naming(session.Uid);
                metadata["finalizers"] = ArrayOf(FinalizersOf(session).Where(f => !VolumeFinalizers.IsOfNode(f)));
                await PatchAsync(session, new() { ["metadata"] = metadata }, token);
                return true;
            case AdoptionPlan.Adopt adopt:
                await AdoptAsync(session, adopt.Uid, [.. copies.Where(c => c.Status.Uid == adopt.Uid)], token);
                return session.Uid == adopt.Uid;
            default:
                return true;
        }
    }

    /// <summary>Writes the annotation that a later restore needs. A volume that never served is restored as a new one.</summary>
    public async Task AnnotateAsync(VolumeSession session, CancellationToken token)
    {
        if (session.Volume is not { IsBeingDeleted: false, Value: { Status.Initialized: true } volume }
            || AdoptionPlanner.RequestedUid(volume) == session.Uid || session.IsChangingPrimary)
        {
            return;
        }

        try
        {
            await PatchAsync(session, new() { ["metadata"] = Naming(session.Uid) }, token);
        }
        catch (ApiException)
        {
            // The next reconcile retries. A failure here must not replace the volume's own timers with a backoff.
        }
    }

    /// <summary>The finalizers come first, because a volume that has them is never created empty.</summary>
    private async Task AdoptAsync(VolumeSession session, string uid, FormerCopy[] copies, CancellationToken token)
    {
        string[] needed = [VolumeFinalizers.Operator, .. copies.SelectMany(c => c.Pair).Select(VolumeFinalizers.OfNode)];
        long sizeBytes = copies.Max(c => c.Status.SizeBytes);
        bool hasGrown = sizeBytes > session.Volume.Value.Spec.Size.Bytes;
        bool isAdopted = session.Uid == uid;
        if (isAdopted && !hasGrown && needed.All(FinalizersOf(session).Contains))
        {
            return;
        }

        JsonObject metadata = Naming(uid);
        metadata["finalizers"] = ArrayOf(FinalizersOf(session).Union(needed, StringComparer.Ordinal));

        // The garbage collector would delete the volume for the former UID of an owner, and the provisioner for this label.
        metadata["ownerReferences"] = null;
        metadata["labels"] = new JsonObject { [DriverMarks.ProvisioningLabel] = null };
        JsonObject spec = hasGrown ? new() { ["size"] = new ByteQuantity(sizeBytes).ToString() } : [];
        await PatchAsync(session, new() { ["metadata"] = metadata, ["spec"] = spec }, token);
        if (!isAdopted)
        {
            await PatchAsync(session, new() { ["status"] = new JsonObject { [VolumeIdentity.AdoptedUidField] = uid } }, token);
            events.Send(session.Volume, new(EventReason.Adopted, $"adopted the copies on {string.Join(", ", copies.Select(c => c.Node))}"));
        }
    }

    /// <summary>No agent is called for an impostor, not even for its deletion.</summary>
    private Task RejectAsync(VolumeSession session, CancellationToken token)
    {
        JsonObject released = new() { ["finalizers"] = ArrayOf(FinalizersOf(session).Where(f => !VolumeFinalizers.IsOurs(f))) };
        return session.Volume.IsBeingDeleted
            ? PatchAsync(session, new() { ["metadata"] = released }, token)
            : WaitAsync(session, "status.adoptedUid names the data of another volume. Delete this volume", token);
    }

    private async Task WaitAsync(VolumeSession session, string message, CancellationToken token)
    {
        if (session.Before.Message != message)
        {
            events.Send(session.Volume, new(VolumeIdentity.WaitReason, message, IsWarning: true));
        }

        VolumeCondition Unmet(string type) =>
            new() { Type = type, Status = "False", Reason = VolumeIdentity.WaitReason, Message = message };
        ReplicatedVolumeStatus status = new()
        {
            Phase = VolumePhase.Pending,
            Message = message,
            Conditions = [Unmet(ConditionType.Ready), Unmet(ConditionType.Protected)],
        };
        await publisher.PublishAsync(session, status, plan: null, token);
    }

    private async Task PatchAsync(VolumeSession session, JsonObject patch, CancellationToken token) =>
        session.Wrote(await volumes.PatchIfUnchangedAsync(session.Volume, patch, patch.ContainsKey("status") ? "status" : null, token));

    private static JsonObject Naming(string uid) => new() { ["annotations"] = new JsonObject { [VolumeIdentity.Annotation] = uid } };

    private static IList<string> FinalizersOf(VolumeSession session) => session.Volume.Metadata.Finalizers ?? [];

    private static JsonArray ArrayOf(IEnumerable<string> texts) => [.. texts.Select(text => (JsonNode?)text)];
}
