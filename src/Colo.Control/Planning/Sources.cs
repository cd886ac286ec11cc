using Colo.Contracts;
using Google.Protobuf;

namespace Colo.Control;

/// <summary>The volume that spec.source.volume or spec.source.pvc names. The caller of the reconciler looks it up.</summary>
public sealed record SourceVolume(string Namespace, string Name, string Uid)
{
    /// <summary>Why there is no such volume, and what to do. The other fields are then empty.</summary>
    public string? Fault { get; private init; }

    public static SourceVolume Missing(string fault) => new("", "", "") { Fault = fault };
}

/// <summary>The content of spec.source.secretName.</summary>
public sealed record SourceSecret(FillAccess Access)
{
    /// <summary>Why the Secret cannot be used, and what to do.</summary>
    public string? Fault { get; private init; }

    public static SourceSecret Unusable(string fault) => new(new FillAccess()) { Fault = fault };
}

/// <summary>The snapshot that spec.source.snapshot names. The caller of the volume's reconciler looks it up.</summary>
/// <param name="Location">Null while it cannot be read.</param>
/// <param name="Fault">Why it cannot be read, and what to do.</param>
public sealed record SourceSnapshot(SnapshotLocation? Location, string? Fault = null)
{
    /// <summary>It has no location yet, because its backup's index is being read.</summary>
    public bool IsOpening { get; init; }

    /// <summary>The round of the fill for which it was looked up. The caller's cache may show an earlier one than the record.</summary>
    public long Round { get; init; }

    /// <summary>The snapshot from which a round starts has the content of the round's backup, so a revert is enough.</summary>
    public bool IsUnneeded { get; init; }

    /// <summary>The definition of the VM in an open backup.</summary>
    public string? VmDefinition { get; init; }

    /// <summary>Its version changes with the location, so that a running fill gets the new one.</summary>
    internal SourceSecret? SecretFor(string node) => Location?.For(node) is not { } bound ? null
        : new(new FillAccess { Snapshot = bound, Version = VolumeFill.IdOf(bound.ToByteString().ToBase64()) });
}
