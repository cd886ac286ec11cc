using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

public enum SnapshotVerb
{
    List,
    Create,
    Delete,
    Revert,

    /// <summary>Returns the exports from which a backup reads.</summary>
    Locate,

    /// <summary>Records that the snapshot has a complete backup.</summary>
    NoteBackup,

    /// <summary>Gives the control loop the export of a backup, for the volumes whose spec.source.snapshot is this name.</summary>
    Offer,
}

/// <param name="Name">Of a snapshot or a group. Without one, a new snapshot is named after the time.</param>
public sealed record SnapshotRequest(SnapshotVerb Verb, string? Name = null)
{
    /// <summary>Empty means all for a list.</summary>
    public IReadOnlyList<string> Volumes { get; init; } = [];

    public string? Vm { get; init; }

    /// <summary>For the guest of that VM. Null means Never.</summary>
    public FreezePolicy? Freeze { get; init; }

    /// <inheritdoc cref="LocalSnapshot.BackupDirectory"/>
    public string? BackupDirectory { get; init; }

    public SnapshotLocation? Location { get; init; }

    public BackupStatus? Backup { get; init; }
}

public sealed record SnapshotReply
{
    public IReadOnlyList<ReplicatedVolumeSnapshot> Listed { get; init; } = [];

    public IReadOnlyList<LocalSnapshot> Taken { get; init; } = [];

    /// <summary>Describes a revert that has begun.</summary>
    public string Message { get; init; } = "";

    public IReadOnlyList<SnapshotLocation> Locations { get; init; } = [];
}
