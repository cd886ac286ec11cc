using System.Runtime.CompilerServices;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>
/// A volume as a disk on any node. It sends each request to the current primary. If the link to the primary ends first, it waits for the
/// next link and repeats the request.
/// </summary>
/// <remarks>This file has the requests. VolumeFront.Follow.cs reads the record and keeps the link.</remarks>
internal sealed partial class VolumeFront : IVolumeFront
{
    /// <summary>The largest payload of NBD. A local primary has the same limit, so that a switchover changes nothing.</summary>
    private const int MaxPayloadBytes = 32 << 20;

    private readonly FrontSpec spec;
    private readonly FrontRecord records;
    private readonly FrontNode node;
    private readonly Lock guard = new();
    private readonly TaskCompletionSource<long> granted = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource ending = new(); // never disposed: it holds no timer

    private readonly RequestAges ages = new();
    private readonly DiskErrorHold errors;
    private volatile PrimaryLink? link;

    /// <summary>Completes when there is a new link, or the front has ended.</summary>
    private TaskCompletionSource linked = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile Ending? end;
    private volatile bool isDisposed;
    private long lengthBytes;

    /// <summary>The number of completed changes that need a flush, and how many of them a flush has covered.</summary>
    private long changes;
    private long flushedChanges;

    private VolumeFront(FrontSpec spec, FrontRecord records, FrontNode node)
    {
        (this.spec, this.records, this.node, lengthBytes) = (spec, records, node, spec.LengthBytes);
        errors = new(MayFailOverAsync, node.Time);
        restores = new(node.Time);
    }

    /// <summary>The front fails every request with this status.</summary>
    private sealed record Ending(BlockStatus Status, string Reason);

    /// <summary>Rises when a link finds that the volume has grown.</summary>
    public long LengthBytes => Volatile.Read(ref lengthBytes);

    public DeviceCapabilities Capabilities { get; } = new();

    public Task<long> Granted => granted.Task;

    public bool IsRevoked => end is { Status: BlockStatus.IoError };

    public bool IsDisposed => isDisposed;

    public string? Obstacle =>
        end?.Reason
        ?? (link is not { HasEnded: false } current ? recordObstacle ?? linkObstacle
            : isStalled ? $"Requests are waiting for the primary on {current.Cache.Node}."
            : null);

    public static VolumeFront Start(FrontSpec spec, FrontRecord records, FrontNode node)
    {
        VolumeFront front = new(spec, records, node);
        if (spec.Token > 0)
        {
            front.Accept(spec.Token);
        }

        front.watching = Task.Run(() => front.WatchRecordAsync(front.ending.Token));
        return front;
    }

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        (destination.Length > MaxPayloadBytes ? BlockStatus.Overflow : this.CheckRead(offsetBytes, destination.Length))
            is not BlockStatus.Ok and var refused
            ? new(refused)
            : ExecuteAsync(new(NbdOperation.Read, new(offsetBytes, destination.Length)) { Destination = destination });

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        (source.Length > MaxPayloadBytes ? BlockStatus.Overflow : this.CheckWrite(offsetBytes, source.Length))
            is not BlockStatus.Ok and var refused
            ? new(refused)
            : ExecuteAsync(new(NbdOperation.Write, new(offsetBytes, source.Length), flags) { Source = source });

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        this.CheckWrite(range.Offset, range.Length) is not BlockStatus.Ok and var refused
            ? new(refused)
            : ExecuteAsync(new(NbdOperation.WriteZeroes, range, flags));

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        this.CheckDiscard(range.Offset, range.Length) is not BlockStatus.Ok and var refused
            ? new(refused)
            : ExecuteAsync(new(NbdOperation.Trim, range, flags));

    public ValueTask<BlockStatus> FlushAsync() => ExecuteAsync(new(NbdOperation.Flush));

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        this.CheckRead(range.Offset, range.Length) is not BlockStatus.Ok and var refused
            ? new(refused)
            : ExecuteAsync(new(NbdOperation.BlockStatus, range) { Extents = extents, MaxExtents = maxExtents });

    public async ValueTask DisposeAsync()
    {
        End(new(BlockStatus.Shutdown, "The volume is closed on this node."));
        isDisposed = true;
        await watching;
    }

    /// <summary>Completes synchronously, without an allocation, if the primary does.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    private async ValueTask<BlockStatus> ExecuteAsync(FrontRequest request)
    {
        int age = ages.Begin();
        int formerExtents = request.Extents?.Count ?? 0;
        try
        {
            while ((link is { HasEnded: false } ready ? ready : await WaitForLinkAsync()) is { } current)
            {
                long formerChanges = Volatile.Read(ref changes);
                BlockStatus status = await current.SendAsync(request);
                if (status == BlockStatus.Ok)
                {
                    CountChanges(request, formerChanges);
                }
                else if (status == BlockStatus.Shutdown)
                {
                    current.End("it no longer serves the volume");
                }

                // An answer counts only while its link lasts. So every acknowledged change is counted before the next link is checked.
                if (!current.HasEnded && (!DiskErrorHold.Holds(status)
                    || !(await errors.MayRepeatAsync(current, request) || await errors.IsCuredAsync(current))))
                {
                    return status;
                }

                while (request.Extents?.Count > formerExtents)
                {
                    request.Extents.RemoveAt(request.Extents.Count - 1);
                }
            }

            return end!.Status;
        }
        finally
        {
            ages.End(age);
        }
    }

    /// <returns>Null if the front has ended.</returns>
    private async Task<PrimaryLink?> WaitForLinkAsync()
    {
        while (true)
        {
            Task changed = Volatile.Read(ref linked).Task;
            if (end is not null)
            {
                return null;
            }

            if (link is { HasEnded: false } current)
            {
                return current;
            }

            await changed;
        }
    }

    private void CountChanges(in FrontRequest request, long formerChanges)
    {
        if (request.NeedsFlush)
        {
            Interlocked.Increment(ref changes);
            restores.NoteChange();
        }
        else if (request.Operation == NbdOperation.Flush)
        {
            lock (guard)
            {
                flushedChanges = Math.Max(flushedChanges, formerChanges);
            }
        }
    }

    /// <summary>The held request counts as stalled, so the record is being read.</summary>
    private async Task<bool> MayFailOverAsync()
    {
        await Volatile.Read(ref recordRead).Task;
        return record is { SecondaryState: SecondaryState.InSync };
    }
}
