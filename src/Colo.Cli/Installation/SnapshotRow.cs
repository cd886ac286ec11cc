using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Cli.Installation;

/// <summary>A snapshot, with the names that its user knows.</summary>
internal sealed record SnapshotRow(ReplicatedVolumeSnapshot Snapshot)
{
    public string Namespace { get; private init; } = Snapshot.Metadata.Namespace;

    public string Name { get; init; } = Snapshot.Metadata.Name;

    public string Group { get; init; } = Snapshot.Spec.Group ?? "";

    /// <summary>The VolumeSnapshot or VolumeGroupSnapshot by whose name the user has chosen it.</summary>
    public StandardOwner? Owner { get; init; }

    /// <summary>Why the guest was not frozen. A cluster reports that in an Event instead.</summary>
    public string? FreezeFault { get; init; }

    /// <summary>An administrator has bound it to a VolumeSnapshot outside of its claim's namespace.</summary>
    public bool IsBorrowed => Claim?.Namespace is { } space
        && SnapshotClient.ParseClaim(Annotation(SnapshotClient.ClaimAnnotation))?.Namespace != space;

    /// <summary>The claim of which it was taken. That claim may be gone.</summary>
    public VolumeClaim? Claim { get; private init; }

    public ObjectKey Key => new(Snapshot.Metadata.Namespace, Snapshot.Metadata.Name);

    public string Source => Claim is null ? Snapshot.Spec.Volume ?? "" : Claims.Prefix + Claim.Name;

    public SnapshotStatus Status => Snapshot.Status ?? new();

    public SnapshotPhase Phase => Snapshot.Metadata.DeletionTimestamp is null ? Status.Phase : SnapshotPhase.Deleting;

    public bool IsReadable => Phase is SnapshotPhase.Ready or SnapshotPhase.Uploading;

    /// <param name="scope">The namespace in which the user looks. Null: all.</param>
    public static SnapshotRow OfClaim(ReplicatedVolumeSnapshot snapshot, VolumeClaim claim, string? scope)
    {
        SnapshotRow row = new(snapshot) { Claim = claim };

        // The operator names the snapshot before a revert after the volume.
        string prefix = ((string[])[SnapshotClient.ObjectName("", claim), $"{snapshot.Spec.Volume}-"])
            .FirstOrDefault(start => row.Name.StartsWith(start, StringComparison.Ordinal), "");
        bool isSeenByClaim = scope is null || scope == claim.Namespace;
        string group = SnapshotClient.GivenGroupName(row.Group, claim.Namespace);
        return isSeenByClaim ? row with { Namespace = claim.Namespace, Name = row.Name[prefix.Length..], Group = group } : row;
    }

    /// <param name="volume">The name of a volume or claim. Null matches all.</param>
    public bool IsOf(string? volume) => volume is null || volume == Source || volume == Claim?.Name || volume == Snapshot.Spec.Volume;

    public string? Annotation(string key) => Snapshot.Metadata.Annotations?.GetValueOrDefault(key);

    /// <summary>Finds the refusals of a revert that need no request.</summary>
    /// <returns>The snapshot's volume.</returns>
    public async Task<ListedVolume> RequireRevertibleAsync(IInstallation installation, CancellationToken token)
    {
        ListedVolume? volume = Snapshot.Spec.Volume is { } name ? await installation.Volumes.FindAsync(Key.Namespace, name, token) : null;
        string restore = $"Use `{installation.Mode.Command} snapshot restore`";
        string? obstacle = volume?.Volume is not { Metadata.DeletionTimestamp: null } ? $"its volume does not exist. {restore}"
            : IsBorrowed ? $"its volume belongs to another namespace. {restore}"
            : volume.Status.Consumers is [var user, ..] ? $"the volume is in use on {user.Node}. Stop its pod or VM first"
            : Phase is SnapshotPhase.Pending or SnapshotPhase.Deleting ? $"it is {Phase}. {Status.Message}"
            : Status.Nodes.Count == 0 ? $"no node holds it. {restore}"
            : Status.Conditions.FirstOrDefault(condition => condition.Reason == SnapshotReason.CopyMissing)?.Message;
        return obstacle is null ? volume! : throw new CommandException(ExitCode.Failed, $"cannot revert to {Name}: {obstacle}");
    }
}
