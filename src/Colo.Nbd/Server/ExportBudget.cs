using Colo.Nbd.Server.Transmission;

namespace Colo.Nbd.Server;

/// <summary>Exports with the same budget share one memory limit, and count as one export in a <see cref="ConnectionLimit"/>.</summary>
public sealed class ExportBudget
{
    internal ExportMemory Memory { get; } = new();
}
