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
        checkpoint = session.Checkpoint;
        syncPoint = session.Export.SyncPoint is not null;
        snapshot = session.Export.Snapshot is not null;
        intent = session.Export.Intent is not null;
        anyContext = session.BaseAllocation || checkpoint;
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
                return CheckWritable(ref reason) ?? Require(canDiscard, "trim was not offered"u8, ref reason)
                    ?? CheckFlags(request, NbdCommandFlags.Fua, ref reason) ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
            case NbdCommand.Cache:
                return CheckFlags(request, NbdCommandFlags.Fua, ref reason)
                    ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
            case NbdCommand.Flush:
                return CheckFlags(request, NbdCommandFlags.Fua, ref reason)
                    ?? Require(request is { Offset: 0, Length: 0 }, "flush takes no range"u8, ref reason) ?? BlockStatus.Ok;
            case NbdCommand.BlockStatus:
                return Require(anyContext, "no meta context was selected"u8, ref reason)
                    ?? CheckFlags(request, NbdCommandFlags.Fua | NbdCommandFlags.ReqOne, ref reason)
                    ?? Require(request.Length > 0, "block status of an empty range"u8, ref reason)
                    ?? CheckRange(request, BlockStatus.InvalidArgument, ref reason);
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

    private static BlockStatus? CheckFlags(in RequestHeader request, NbdCommandFlags allowed, ref ReadOnlySpan<byte> reason) =>
        Require((request.Flags & ~allowed) == 0, "invalid flag for this command"u8, ref reason);

    private static BlockStatus? CheckLength(in RequestHeader request, ref ReadOnlySpan<byte> reason) =>
        Require(request.Length <= NbdLimits.MaxPayloadBytes, "longer than the maximum payload"u8, ref reason);

    private static BlockStatus CheckEpoch(in RequestHeader request, ref ReadOnlySpan<byte> reason) =>
        Require(request is { Length: 0, Offset: <= long.MaxValue }, "invalid epoch or length"u8, ref reason) ?? BlockStatus.Ok;

    private BlockStatus? CheckWritable(ref ReadOnlySpan<byte> reason) =>
        Require(!isReadOnly, "the export is read-only"u8, ref reason, BlockStatus.NotPermitted);

    private BlockStatus CheckRange(in RequestHeader request, BlockStatus pastEnd, ref ReadOnlySpan<byte> reason) =>
        Require(
            request.Offset <= lengthBytes && request.Length <= lengthBytes - request.Offset,
            "past the end of the export"u8, ref reason, pastEnd)
        ?? Require(((request.Offset | request.Length) & alignmentMask) == 0, "not aligned to the minimum block size"u8, ref reason)
        ?? BlockStatus.Ok;

    /// <returns>Null if the rule holds.</returns>
    private static BlockStatus? Require(
        bool holds, ReadOnlySpan<byte> otherwise, ref ReadOnlySpan<byte> reason, BlockStatus status = BlockStatus.InvalidArgument)
    {
        if (holds)
        {
            return null;
        }

        reason = otherwise;
        return status;
    }
}
