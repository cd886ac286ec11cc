using Colo.Blocks;

namespace Colo.Nbd.Server.Handshake;

/// <summary>Each format extends the previous one.</summary>
internal enum ReplyFormat
{
    Simple,
    Structured,
    Extended,
}

internal sealed record NegotiatedSession(
    Stream Stream, NbdExport Export, ReplyFormat Format, bool BaseAllocation = false, bool Checkpoint = false)
{
    public IBlockDevice Device { get; init; } = Export.Device;
}
