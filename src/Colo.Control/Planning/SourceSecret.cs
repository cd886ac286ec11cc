using Colo.Contracts;

namespace Colo.Control;

/// <summary>The content of spec.source.secretName.</summary>
public sealed record SourceSecret(FillAccess Access)
{
    /// <summary>Why the Secret cannot be used, and what to do.</summary>
    public string? Fault { get; private init; }

    public static SourceSecret Unusable(string fault) => new(new FillAccess()) { Fault = fault };
}
