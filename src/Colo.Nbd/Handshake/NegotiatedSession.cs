using Colo.Blocks;
using Colo.Nbd.Server;

namespace Colo.Nbd.Handshake;

/// <summary>Each format extends the previous one.</summary>
internal enum ReplyFormat
{
    Simple,
    Structured,
    Extended,
}

/// <param name="Stream">The transport, or TLS over it.</param>
internal sealed record NegotiatedSession(
    Stream Stream, NbdExport Export, ReplyFormat Format, bool BaseAllocation = false, bool Checkpoint = false)
{
    /// <summary>The export's device, or this connection's <see cref="IClientDevice"/>.</summary>
    public IBlockDevice Device { get; init; } = Export.Device;
}
