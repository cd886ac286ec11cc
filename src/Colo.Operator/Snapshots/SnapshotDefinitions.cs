using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>Reads the definition of a snapshot's VM from its nodes or its backup, for an upload and for a user.</summary>
internal sealed class SnapshotDefinitions(SnapshotSources sources, SnapshotQueues queues)
{
    /// <summary>The definition that has not been moved from the object to the nodes yet.</summary>
    public static string? InObject(ReplicatedVolumeSnapshot snapshot) =>
        snapshot.Spec is { Vm: not null, Backup: null } && snapshot.AnnotatedWith(VmDefinition.Annotation) is var text
        && VmDefinition.IsEncoded(text)
            ? text
            : null;

    /// <summary>The request for the definition that has no answer yet.</summary>
    public static string? OpenRequestOf(ReplicatedVolumeSnapshot snapshot) =>
        RequestOf(snapshot) is { } request && request != snapshot.Status?.SealedDefinition?.Request ? request : null;

    /// <summary>The snapshot as the source of an upload. Null while its definition cannot be read, because the backup needs it.</summary>
    public static async Task<ObservedSnapshot?> ForUploadAsync(SnapshotFacts facts, SnapshotVolume? volume, CancellationToken token)
    {
        if (facts is not { Local: { } local, Snapshot.Spec.Vm: not null } || facts.Snapshot.HasCompleteBackup())
        {
            return facts.Local;
        }

        try
        {
            string? definition = await ReadLocalAsync(facts, volume, token);
            return definition is null && facts.Seen.SilentNodes.Count > 0 ? null : local with { VmDefinition = definition };
        }
        catch (SnapshotException)
        {
            return null;
        }
    }

    /// <summary>A member of the group that has not recorded the cut yet copies the annotation from another.</summary>
    public bool MayLeaveObject(Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotFacts facts) =>
        InObject(facts.Snapshot) is not null && facts.IsDefinitionStored
        && !queues.OfCutKey(SnapshotQueues.CutKeyOf(snapshot)).Any(member => member.AwaitsCut());

    /// <summary>Null if there is no request, or while the backup is being opened. The admission policy has checked the right.</summary>
    public async Task<SealedDefinition?> AnswerAsync(
        Resource<ReplicatedVolumeSnapshot> snapshot, SnapshotFacts facts, SnapshotVolume? volume, CancellationToken token)
    {
        if (OpenRequestOf(facts.Snapshot) is not { } request)
        {
            return RequestOf(facts.Snapshot) is null ? null : facts.Snapshot.Status?.SealedDefinition;
        }

        try
        {
            if (await ReadLocalAsync(facts, volume, token) is { } definition)
            {
                return DefinitionKey.Seal(request, definition);
            }
        }
        catch (SnapshotException e)
        {
            return Refused(e.Message);
        }

        if (facts.Snapshot.Status?.Backup?.Reference is null)
        {
            return Refused("no node that answers holds it");
        }

        SourceSnapshot backup = await sources.LocateBackupAsync(snapshot, isRandom: false, token);
        return backup.IsOpening ? null
            : VmDefinition.IsEncoded(backup.VmDefinition) ? DefinitionKey.Seal(request, backup.VmDefinition!)
            : Refused(backup.Fault?.TrimEnd('.') ?? "its backup does not hold it");

        SealedDefinition Refused(string why) => new() { Request = request, Message = why };
    }

    private static string? RequestOf(ReplicatedVolumeSnapshot snapshot) =>
        snapshot.AnnotatedWith(SealedDefinition.RequestAnnotation) is { Length: > 0 and <= SealedDefinition.MaxRequestLength } request
            ? request
            : null;

    /// <summary>The nodes come first, because a user can write the annotation.</summary>
    private static async Task<string?> ReadLocalAsync(SnapshotFacts facts, SnapshotVolume? volume, CancellationToken token) =>
        facts.Local is { DefinitionNodes: [_, ..] nodes } local
            ? await volume!.Reconciler.ReadDefinitionAsync(local.Id, nodes, token)
            : InObject(facts.Snapshot);
}
