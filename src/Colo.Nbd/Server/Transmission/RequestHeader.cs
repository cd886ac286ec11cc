using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Nbd.Server.Handshake;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Server.Transmission;

/// <summary>A parsed request header that is not validated yet. Flags and command may have unknown values.</summary>
/// <param name="Offset">In bytes. For ColoCheckpoint, the epoch.</param>
internal readonly record struct RequestHeader(NbdCommandFlags Flags, NbdCommand Command, ulong Cookie, ulong Offset, ulong Length)
{
    public const int CompactBytes = 28;
    public const int ExtendedBytes = 32;

    /// <summary>Returns false if the magic is wrong. The rest of the stream cannot be parsed then.</summary>
    public static bool TryParse(ReadOnlySpan<byte> bytes, bool extended, out RequestHeader header)
    {
        uint expected = extended ? NbdMagic.ExtendedRequest : NbdMagic.Request;
        if (BinaryPrimitives.ReadUInt32BigEndian(bytes) != expected)
        {
            header = default;
            return false;
        }

        header = new(
            (NbdCommandFlags)BinaryPrimitives.ReadUInt16BigEndian(bytes[4..]),
            (NbdCommand)BinaryPrimitives.ReadUInt16BigEndian(bytes[6..]),
            BinaryPrimitives.ReadUInt64BigEndian(bytes[8..]),
            BinaryPrimitives.ReadUInt64BigEndian(bytes[16..]),
            extended ? BinaryPrimitives.ReadUInt64BigEndian(bytes[24..]) : BinaryPrimitives.ReadUInt32BigEndian(bytes[24..]));
        return true;
    }

    /// <summary>Bytes that follow on the wire. With extended headers the flag decides for every command but WRITE.</summary>
    public ulong PayloadBytes(bool extended) =>
        Command == NbdCommand.Write || (extended && (Flags & NbdCommandFlags.PayloadLength) != 0) ? Length : 0;
}

internal sealed class RequestValidator
{
    private readonly ulong lengthBytes;
    private readonly ulong alignmentMask;
    private readonly bool isReadOnly;
    private readonly bool canDiscard;
    private readonly ReplyFormat format;
    private readonly bool baseAllocation;
    private readonly bool anyContext;
    private readonly bool checkpoint;
    private readonly bool syncPoint;
    private readonly bool snapshot;
    private readonly bool intent;

    public RequestValidator(NegotiatedSession session)
    {
        DeviceCapabilities capabilities = session.Export.Device.Capabilities;
        lengthBytes = (ulong)session.Export.Device.LengthBytes;
        alignmentMask = (ulong)capabilities.MinimumBlockBytes - 1;
        isReadOnly = session.Export.IsReadOnly || capabilities.IsReadOnly;
        canDiscard = capabilities.CanDiscard;
        format = session.Format;
        baseAllocation = session.BaseAllocation;
        checkpoint = session.Checkpoint;
        syncPoint = session.Export.SyncPoint is not null;
        snapshot = session.Export.Snapshot is not null;
        intent = session.Export.Intent is not null;
        anyContext = baseAllocation || checkpoint;
    }

    public BlockStatus Check(in RequestHeader request, out ReadOnlySpan<byte> reason)
    {
        reason = default;
        switch (request.Command)
        {
            case NbdCommand.Read:
                return CheckFlags(request, NbdCommandFlags.Fua | DfIfStructured, ref reason) ?? CheckLength(request, ref reason)
                    ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
            case NbdCommand.Write:
                return CheckWritable(ref reason) ?? CheckFlags(request, NbdCommandFlags.Fua | PayloadFlag, ref reason)
                    ?? CheckLength(request, ref reason) ?? CheckRange(request, BlockStatus.NoSpace, ref reason);
            case NbdCommand.WriteZeroes:
                return CheckWritable(ref reason)
                    ?? CheckFlags(request, NbdCommandFlags.Fua | NbdCommandFlags.NoHole | NbdCommandFlags.FastZero, ref reason)
                    ?? CheckRange(request, BlockStatus.NoSpace, ref reason);
            case NbdCommand.Trim:
                return CheckWritable(ref reason) ?? CheckTrimOffered(ref reason) ?? CheckFlags(request, NbdCommandFlags.Fua, ref reason)
                    ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
            case NbdCommand.Cache:
                return CheckFlags(request, NbdCommandFlags.Fua, ref reason)
                    ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
            case NbdCommand.Flush:
                return CheckFlags(request, NbdCommandFlags.Fua, ref reason) ?? CheckFlush(request, ref reason);
            case NbdCommand.BlockStatus:
                return CheckContexts(ref reason) ?? CheckFlags(request, NbdCommandFlags.Fua | NbdCommandFlags.ReqOne, ref reason)
                    ?? CheckNotEmpty(request, ref reason) ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
            case NbdCommand.ColoIntent when intent:
                return CheckFlags(request, NbdCommandFlags.None, ref reason) ?? CheckRange(request, BlockStatus.NoSpace, ref reason);
            case NbdCommand.ColoSyncPoint when syncPoint:
                return CheckFlags(request, NbdCommandFlags.Fua, ref reason) ?? CheckEpoch(request, ref reason);
            case NbdCommand.ColoCheckpoint when checkpoint:
            case NbdCommand.ColoSnapshot when snapshot:
                return CheckFlags(request, NbdCommandFlags.None, ref reason) ?? CheckEpoch(request, ref reason);
            default:
                reason = "unknown command"u8;
                return BlockStatus.InvalidArgument;
        }
    }

    private NbdCommandFlags DfIfStructured => format == ReplyFormat.Simple ? 0 : NbdCommandFlags.Df;

    private NbdCommandFlags PayloadFlag => format == ReplyFormat.Extended ? NbdCommandFlags.PayloadLength : 0;

    private static BlockStatus? CheckFlags(in RequestHeader request, NbdCommandFlags allowed, ref ReadOnlySpan<byte> reason)
    {
        if ((request.Flags & ~allowed) == 0)
        {
            return null;
        }

        reason = "invalid flag for this command"u8;
        return BlockStatus.InvalidArgument;
    }

    private static BlockStatus? CheckLength(in RequestHeader request, ref ReadOnlySpan<byte> reason)
    {
        if (request.Length <= NbdLimits.MaxPayloadBytes)
        {
            return null;
        }

        reason = "longer than the maximum payload"u8;
        return BlockStatus.InvalidArgument;
    }

    private static BlockStatus? CheckNotEmpty(in RequestHeader request, ref ReadOnlySpan<byte> reason)
    {
        if (request.Length > 0)
        {
            return null;
        }

        reason = "block status of an empty range"u8;
        return BlockStatus.InvalidArgument;
    }

    private static BlockStatus CheckFlush(in RequestHeader request, ref ReadOnlySpan<byte> reason)
    {
        if (request is { Offset: 0, Length: 0 })
        {
            return BlockStatus.Ok;
        }

        reason = "flush takes no range"u8;
        return BlockStatus.InvalidArgument;
    }

    private static BlockStatus CheckEpoch(in RequestHeader request, ref ReadOnlySpan<byte> reason)
    {
        if (request is { Length: 0, Offset: <= long.MaxValue })
        {
            return BlockStatus.Ok;
        }

        reason = "invalid epoch or length"u8;
        return BlockStatus.InvalidArgument;
    }

    private BlockStatus? CheckWritable(ref ReadOnlySpan<byte> reason)
    {
        if (!isReadOnly)
        {
            return null;
        }

        reason = "the export is read-only"u8;
        return BlockStatus.NotPermitted;
    }

    private BlockStatus? CheckTrimOffered(ref ReadOnlySpan<byte> reason)
    {
        if (canDiscard)
        {
            return null;
        }

        reason = "trim was not offered"u8;
        return BlockStatus.InvalidArgument;
    }

    private BlockStatus? CheckContexts(ref ReadOnlySpan<byte> reason)
    {
        if (anyContext)
        {
            return null;
        }

        reason = "no meta context was selected"u8;
        return BlockStatus.InvalidArgument;
    }

    private BlockStatus CheckRange(in RequestHeader request, BlockStatus pastEnd, ref ReadOnlySpan<byte> reason)
    {
        if (request.Offset > lengthBytes || request.Length > lengthBytes - request.Offset)
        {
            reason = "past the end of the export"u8;
            return pastEnd;
        }

        if (((request.Offset | request.Length) & alignmentMask) != 0)
        {
            reason = "not aligned to the minimum block size"u8;
            return BlockStatus.InvalidArgument;
        }

        return BlockStatus.Ok;
    }
}
