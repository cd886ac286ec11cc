using Colo.Blocks;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>A remote NBD export as a disk, over one connection. It never reconnects.</summary>
/// <remarks>
/// Requests are sent in call order. Inside an <see cref="IoBatch"/> they are sent together at its end. Continuations run on the receive
/// thread, and no reply is read while one blocks.
/// </remarks>
public sealed class NbdClientDevice : IBlockDevice
{
    /// <summary>Without extended headers a length is 32 bits. A power of two keeps every piece aligned.</summary>
    private const long MaxCompactLengthBytes = 1L << 30;

    private const int MaxPiecesAtOnce = 256;

    /// <summary>A server that answers no heartbeat gets more for some seconds. They leave most of the places for requests free.</summary>
    private const int MaxHeartbeats = 32;

    private readonly RequestPipeline pipeline;
    private readonly ConnectionLoop loop;
    private readonly int maxPayloadBytes;
    private readonly long maxRangeBytes;
    private readonly uint alignmentMask;
    private int heartbeats;

    private NbdClientDevice(NbdClientOptions options, RequestPipeline pipeline, ConnectionLoop loop, NbdExportInfo export)
    {
        (this.pipeline, this.loop, Export) = (pipeline, loop, export);
        uint minimum = export.MinimumBlockBytes;
        alignmentMask = minimum - 1;
        LengthBytes = (long)export.SizeBytes & ~(long)alignmentMask;
        maxPayloadBytes = (int)(Math.Min((uint)options.MaxPayloadBytes, export.MaximumPayloadBytes) & ~alignmentMask);
        maxRangeBytes = export.ExtendedHeaders ? long.MaxValue : MaxCompactLengthBytes;
        Capabilities = new DeviceCapabilities(
            IsReadOnly: Has(NbdTransmissionFlags.ReadOnly),
            CanDiscard: Has(NbdTransmissionFlags.SendTrim),
            CanZeroFast: Has(NbdTransmissionFlags.SendFastZero),
            FlushCoversAll: Has(NbdTransmissionFlags.CanMultiConn),
            MinimumBlockBytes: (int)minimum,
            PreferredBlockBytes: (int)Math.Max(minimum, Math.Min(export.PreferredBlockBytes, (uint)maxPayloadBytes)));
    }

    /// <summary>Raised on the connection's thread, in order. A handler must not block.</summary>
    public event EventHandler<NbdClientStateChange>? StateChanged
    {
        add => loop.StateChanged += value;
        remove => loop.StateChanged -= value;
    }

    public NbdExportInfo Export { get; }

    /// <summary>The export's size, rounded down to the minimum block size.</summary>
    public long LengthBytes { get; }

    public DeviceCapabilities Capabilities { get; }

    public NbdClientState State => loop.State;

    public NbdClientException? LastError => loop.LastError;

    /// <summary>Asks the kernel. <see cref="State"/> lags while a continuation blocks the receive thread.</summary>
    public bool IsPeerGone => loop.IsPeerGone;

    public bool SupportsCheckpoint => Export.CheckpointId.HasValue;

    /// <summary>Round-trip times of writes, write-zeroes and discards, in <see cref="LatencyBuckets"/>.</summary>
    public IReadOnlyList<long> ChangeLatencies => pipeline.ChangeLatencies();

    /// <summary>Sends what other threads have queued in an <see cref="IoBatch"/> that has not ended yet.</summary>
    public void Push() => pipeline.FlushBatch();

    public NbdClientCounters Counters => pipeline.Snapshot();

    public static async Task<NbdClientDevice> ConnectAsync(NbdClientOptions options, CancellationToken cancellationToken = default)
    {
        ArgumentNullException.ThrowIfNull(options);
        options.Validate();
        RequestPipeline pipeline = new(options);
        ConnectionLoop loop = new(options, pipeline);
        NbdExportInfo export = await loop.StartAsync(cancellationToken);
        return new NbdClientDevice(options, pipeline, loop, export);
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
    {
        if (!IsInside(offsetBytes, destination.Length) || !IsAligned(offsetBytes, destination.Length))
        {
            return new(BlockStatus.InvalidArgument);
        }

        if (destination.Length <= maxPayloadBytes && destination.Length > 0)
        {
            PendingRequest request = pipeline.Rent(NbdCommand.Read, NbdCommandFlags.None, offsetBytes, destination.Length);
            request.Destination = destination;
            return pipeline.Submit(request);
        }

        return destination.IsEmpty ? new(BlockStatus.Ok) : ReadInPiecesAsync(offsetBytes, destination);
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refusal = CheckChange(offsetBytes, source.Length, BlockStatus.NoSpace);
        if (refusal != BlockStatus.Ok)
        {
            return new(refusal);
        }

        if (MustEmulateFua(flags))
        {
            return ThenFlushAsync(WriteAsync(offsetBytes, source, flags & ~RequestFlags.ForceUnitAccess));
        }

        if (source.Length <= maxPayloadBytes && source.Length > 0)
        {
            PendingRequest request = pipeline.Rent(NbdCommand.Write, FuaOf(flags), offsetBytes, source.Length);
            request.Source = source;
            return pipeline.Submit(request);
        }

        return source.IsEmpty ? new(BlockStatus.Ok) : WriteInPiecesAsync(offsetBytes, source, flags);
    }

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refusal = CheckChange(range.Offset, range.Length, BlockStatus.NoSpace);
        if (refusal != BlockStatus.Ok || range.IsEmpty)
        {
            return new(refusal);
        }

        bool fastOnly = (flags & RequestFlags.FastOnly) != 0;
        if (fastOnly && !Has(NbdTransmissionFlags.SendFastZero))
        {
            return new(BlockStatus.NotSupported);
        }

        if (MustEmulateFua(flags))
        {
            return ThenFlushAsync(WriteZeroesAsync(range, flags & ~RequestFlags.ForceUnitAccess));
        }

        if (!Has(NbdTransmissionFlags.SendWriteZeroes))
        {
            return WriteZeroBytesAsync(range, flags);
        }

        NbdCommandFlags wireFlags = FuaOf(flags)
            | ((flags & RequestFlags.MayUnmap) == 0 ? NbdCommandFlags.NoHole : NbdCommandFlags.None)
            | (fastOnly ? NbdCommandFlags.FastZero : NbdCommandFlags.None);
        return SubmitRange(NbdCommand.WriteZeroes, wireFlags, range);
    }

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus refusal = CheckChange(range.Offset, range.Length, BlockStatus.InvalidArgument);
        if (refusal != BlockStatus.Ok || range.IsEmpty || !Has(NbdTransmissionFlags.SendTrim))
        {
            return new(refusal);
        }

        return MustEmulateFua(flags)
            ? ThenFlushAsync(DiscardAsync(range, flags & ~RequestFlags.ForceUnitAccess))
            : SubmitRange(NbdCommand.Trim, FuaOf(flags), range);
    }

    /// <summary>Succeeds immediately if the server does not support FLUSH. Its acknowledged writes count as durable.</summary>
    public ValueTask<BlockStatus> FlushAsync() =>
        Has(NbdTransmissionFlags.SendFlush)
            ? pipeline.Submit(pipeline.Rent(NbdCommand.Flush, NbdCommandFlags.None, 0, 0))
            : new(pipeline.ClosedStatus);

    /// <summary>
    /// Ends <paramref name="epoch"/> on the server. The checkpoint covers exactly the requests submitted before this call. Returns
    /// <see cref="BlockStatus.NotSupported"/> unless <see cref="SupportsCheckpoint"/>.
    /// </summary>
    public ValueTask<BlockStatus> CheckpointAsync(long epoch) =>
        SupportsCheckpoint
            ? pipeline.Submit(pipeline.Rent(NbdCommand.ColoCheckpoint, NbdCommandFlags.None, epoch, 0))
            : new(BlockStatus.NotSupported);

    /// <summary>A server that does not know this command answers <see cref="BlockStatus.InvalidArgument"/>.</summary>
    public ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles = false) =>
        pipeline.Submit(pipeline.Rent(NbdCommand.ColoSyncPoint, settles ? NbdCommandFlags.Fua : NbdCommandFlags.None, number, 0));

    /// <summary>The caller must know that the server supports it. Other servers answer InvalidArgument.</summary>
    public ValueTask<BlockStatus> SendIntentAsync(BlockRange range) => SubmitRange(NbdCommand.ColoIntent, NbdCommandFlags.None, range);

    /// <summary>The caller must know that the server supports it. Other servers answer InvalidArgument.</summary>
    public ValueTask<BlockStatus> SnapshotAsync(long number) =>
        pipeline.Submit(pipeline.Rent(NbdCommand.ColoSnapshot, NbdCommandFlags.None, number, 0));

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        ArgumentNullException.ThrowIfNull(extents);
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(maxExtents);
        if (!IsInside(range.Offset, range.Length) || !IsAligned(range.Offset, range.Length))
        {
            return new(BlockStatus.InvalidArgument);
        }

        if (range.IsEmpty || !Export.BaseAllocationId.HasValue)
        {
            // Without allocation information, it is safe to report data.
            extents.Add(new BlockExtent(range, ExtentKind.Data));
            return new(pipeline.ClosedStatus);
        }

        PendingRequest request = pipeline.Rent(
            NbdCommand.BlockStatus,
            maxExtents == 1 ? NbdCommandFlags.ReqOne : NbdCommandFlags.None,
            range.Offset,
            Math.Min(range.Length, maxRangeBytes));
        request.CollectInto(extents, maxExtents);
        return pipeline.Submit(request);
    }

    /// <summary>
    /// Returns for how long the server's machine has been silent, or null without TCP. Call it regularly. It sends a heartbeat on an idle
    /// connection, so the server must accept an NBD_CMD_CACHE of no bytes.
    /// </summary>
    public TimeSpan? ProbeSilence() => loop.Silence?.Probe(SendHeartbeat);

    /// <summary>Calls <see cref="ProbeSilence"/> in the background, and cuts the connection at this limit. Null ends that.</summary>
    public void LimitSilence(TimeSpan? limit) => loop.Silence?.Limit(limit, SendHeartbeat);

    /// <summary>Cuts the connection without waiting for replies. Requests fail as if it was lost. Dispose the device afterwards.</summary>
    public void Abort() => loop.Abort();

    /// <summary>Disconnects, waits briefly for replies, and fails the other requests with <see cref="BlockStatus.Shutdown"/>.</summary>
    public ValueTask DisposeAsync() => loop.DisposeAsync();

    private void SendHeartbeat() => _ = Volatile.Read(ref heartbeats) < MaxHeartbeats ? SendHeartbeatAsync() : null;

    private async Task SendHeartbeatAsync()
    {
        Interlocked.Increment(ref heartbeats);
        await pipeline.Submit(pipeline.Rent(NbdCommand.Cache, NbdCommandFlags.None, 0, 0));
        Interlocked.Decrement(ref heartbeats);
    }

    private bool Has(NbdTransmissionFlags flag) => (Export.Flags & flag) != 0;

    private bool IsInside(long offsetBytes, long lengthBytes) => offsetBytes >= 0 && offsetBytes <= LengthBytes - lengthBytes;

    private bool IsAligned(long offsetBytes, long lengthBytes) => ((offsetBytes | lengthBytes) & alignmentMask) == 0;

    private bool MustEmulateFua(RequestFlags flags) =>
        (flags & RequestFlags.ForceUnitAccess) != 0
        && !Has(NbdTransmissionFlags.SendFua) && Has(NbdTransmissionFlags.SendFlush);

    private NbdCommandFlags FuaOf(RequestFlags flags) =>
        (flags & RequestFlags.ForceUnitAccess) != 0 && Has(NbdTransmissionFlags.SendFua)
            ? NbdCommandFlags.Fua
            : NbdCommandFlags.None;

    private BlockStatus CheckChange(long offsetBytes, long lengthBytes, BlockStatus pastEnd) =>
        Has(NbdTransmissionFlags.ReadOnly) ? BlockStatus.NotPermitted
        : !IsInside(offsetBytes, lengthBytes) ? (offsetBytes < 0 ? BlockStatus.InvalidArgument : pastEnd)
        : !IsAligned(offsetBytes, lengthBytes) ? BlockStatus.InvalidArgument
        : BlockStatus.Ok;

    private ValueTask<BlockStatus> SubmitRange(NbdCommand command, NbdCommandFlags flags, BlockRange range) =>
        range.Length <= maxRangeBytes
            ? pipeline.Submit(pipeline.Rent(command, flags, range.Offset, range.Length))
            : SubmitRangeInPiecesAsync(command, flags, range);

    // Slow paths for oversized requests. The pieces are submitted together to preserve the call order. The first error is returned.

    private ValueTask<BlockStatus> ReadInPiecesAsync(long offsetBytes, Memory<byte> destination) => InPiecesAsync(
        destination.Length, maxPayloadBytes, (at, length) => ReadAsync(offsetBytes + at, destination.Slice((int)at, (int)length)));

    private ValueTask<BlockStatus> WriteInPiecesAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags) => InPiecesAsync(
        source.Length, maxPayloadBytes, (at, length) => WriteAsync(offsetBytes + at, source.Slice((int)at, (int)length), flags));

    private async ValueTask<BlockStatus> SubmitRangeInPiecesAsync(NbdCommand command, NbdCommandFlags flags, BlockRange range)
    {
        // Limit the pieces in flight. Without extended headers, a disk of many TiB needs thousands.
        long windowBytes = maxRangeBytes * MaxPiecesAtOnce;
        for (long window = 0; window < range.Length; window += windowBytes)
        {
            long start = range.Offset + window;
            BlockStatus status = await InPiecesAsync(
                Math.Min(windowBytes, range.Length - window), maxRangeBytes,
                (at, length) => pipeline.Submit(pipeline.Rent(command, flags, start + at, length)));
            if (status != BlockStatus.Ok)
            {
                return status;
            }
        }

        return BlockStatus.Ok;
    }

    /// <summary>Emulates WRITE_ZEROES. Sends one piece at a time, because the range may be the whole disk.</summary>
    private async ValueTask<BlockStatus> WriteZeroBytesAsync(BlockRange range, RequestFlags flags)
    {
        byte[] zeroes = new byte[Math.Min(range.Length, Math.Min(maxPayloadBytes, Math.Max(1 << 20, (int)alignmentMask + 1)))];
        for (long done = 0; done < range.Length; done += zeroes.Length)
        {
            int length = (int)Math.Min(zeroes.Length, range.Length - done);
            BlockStatus status = await WriteAsync(range.Offset + done, zeroes.AsMemory(0, length), flags & RequestFlags.ForceUnitAccess);
            if (status != BlockStatus.Ok)
            {
                return status;
            }
        }

        return BlockStatus.Ok;
    }

    private async ValueTask<BlockStatus> ThenFlushAsync(ValueTask<BlockStatus> change)
    {
        BlockStatus status = await change;
        return status == BlockStatus.Ok ? await FlushAsync() : status;
    }

    private static async ValueTask<BlockStatus> InPiecesAsync(
        long length, long pieceLength, Func<long, long, ValueTask<BlockStatus>> submit)
    {
        List<ValueTask<BlockStatus>> pieces = [];
        using (IoBatch.Begin())
        {
            for (long done = 0; done < length; done += pieceLength)
            {
                pieces.Add(submit(done, Math.Min(pieceLength, length - done)));
            }
        }

        BlockStatus first = BlockStatus.Ok;
        foreach (ValueTask<BlockStatus> piece in pieces)
        {
            BlockStatus status = await piece;
            first = first == BlockStatus.Ok ? status : first;
        }

        return first;
    }
}
