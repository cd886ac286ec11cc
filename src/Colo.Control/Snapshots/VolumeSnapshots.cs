using Colo.Contracts;

namespace Colo.Control;

/// <summary>A snapshot object of a volume.</summary>
/// <param name="Owner">The object's UID.</param>
/// <param name="Id">The recorded ID. Null until it has been taken.</param>
/// <param name="IsDeleted">Its layers must be removed from all copies.</param>
public sealed record WantedSnapshot(string Owner, string? Id, bool IsDeleted = false)
{
    /// <summary>The definition of its VM, if the object holds it. The copies get it, unless one of them has a definition.</summary>
    public string? VmDefinition { get; init; }
}

/// <summary>A snapshot that at least one reachable copy holds.</summary>
/// <param name="Locations">One for each such copy, the best one to read from first. A reader gets only the result of For.</param>
public sealed record ObservedSnapshot(SnapshotIdentity Identity, long UsedBytes, IReadOnlyList<SnapshotLocation> Locations)
{
    public string Id => Identity.Id;

    public DateTimeOffset Time => DateTimeOffset.FromUnixTimeMilliseconds(Identity.TimeUnixMilliseconds);

    public IReadOnlyList<string> Nodes => [.. Locations.Select(location => location.Node).Order(StringComparer.Ordinal)];

    /// <summary>Why the primary or a recorded secondary lacks an undamaged copy. Null if none does.</summary>
    public string? Unprotected { get; init; }

    /// <summary>The number of those nodes that have one.</summary>
    public int GoodCopies { get; init; }

    /// <summary>Names the ranges that no copy can read, and the remedy. Null if none is known.</summary>
    public string? Loss { get; init; }

    public bool HasUndamagedCopy { get; init; } = true;

    /// <summary>Those of its nodes that hold the definition of its VM.</summary>
    public IReadOnlyList<string> DefinitionNodes { get; init; } = [];

    /// <summary>That definition, if the caller has read it for an upload.</summary>
    public string? VmDefinition { get; init; }
}

/// <summary>The snapshots of one volume, as its agents report them.</summary>
public sealed record VolumeSnapshots
{
    /// <summary>Oldest first, without temporary ones.</summary>
    public IReadOnlyList<ObservedSnapshot> All { get; init; } = [];

    /// <summary>Those that have no object. They are kept.</summary>
    public IReadOnlyList<ObservedSnapshot> Orphans { get; init; } = [];

    /// <summary>The nodes of the record whose snapshots are unknown, because they do not answer.</summary>
    public IReadOnlyList<string> SilentNodes { get; init; } = [];

    /// <summary>The owners of deleted snapshots that every copy of the record has given up. Their objects can go.</summary>
    public IReadOnlyList<string> RemovedOwners { get; init; } = [];

    /// <summary>The failures of this reconcile's calls, and those that the agents report.</summary>
    public IReadOnlyList<string> Failures { get; init; } = [];

    /// <summary>Work is running or waits, so the next reconcile should follow within about a second.</summary>
    public bool IsBusy { get; init; }

    /// <summary>A failed assertion. No action has run. It is also one of the <see cref="Failures"/>.</summary>
    public Exception? Bug { get; init; }

    public ObservedSnapshot? Find(string? id) => All.FirstOrDefault(snapshot => snapshot.Id == id);
}

/// <summary>A snapshot cannot be taken or reverted to now. Nothing has changed, and the call can be repeated.</summary>
/// <param name="reason">The cause in CamelCase, for a condition.</param>
public sealed class SnapshotException(string reason, string message, Exception? inner = null) : Exception(message, inner)
{
    public string Reason { get; } = reason;
}
