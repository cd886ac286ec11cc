using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

public sealed record NbdExportInfo
{
    /// <summary>Not necessarily a multiple of <see cref="MinimumBlockBytes"/>.</summary>
    public required ulong SizeBytes { get; init; }

    public required NbdTransmissionFlags Flags { get; init; }

    public string? CanonicalName { get; init; }

    public string? Description { get; init; }

    /// <summary>A power of two, or 1 if the server announced no constraint (proto.md, "Block size constraints").</summary>
    public uint MinimumBlockBytes { get; init; } = 1;

    public uint PreferredBlockBytes { get; init; } = 4096;

    public uint MaximumPayloadBytes { get; init; } = NbdLimits.MaxPayloadBytes;

    public bool StructuredReplies { get; init; }

    public bool ExtendedHeaders { get; init; }

    public uint? BaseAllocationId { get; init; }

    public uint? CheckpointId { get; init; }

    public bool Tls { get; init; }
}
