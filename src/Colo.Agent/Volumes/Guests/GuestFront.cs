using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>
/// The disk of one NBD connection of a guest. It sends each request to the current primary. If the link to the primary ends first, it
/// repeats the request on the next link. README.md explains why no request of a dead guest lands later.
/// </summary>
/// <remarks>This file has the requests. GuestFront.Follow.cs keeps the link. The NBD server has validated each request.</remarks>
internal sealed partial class GuestFront : IClientDevice
{
    private readonly GuestEndpoint endpoint;
    private readonly INbdClientConnection client;
    private readonly RequestAges ages = new();
    private readonly DiskErrorHold errors;
    private readonly SemaphoreSlim preparing = new(1);
    private readonly Lock guard = new();
    private readonly Stack<PendingCall> idle = new();

    /// <summary>The endpoint's count is not enough, because a new guest can flush before this connection has noticed a loss.</summary>
    private readonly UnflushedChanges unflushed = new();
    private volatile LinkUse current;

    /// <summary>The last terms in which this connection has fenced other guests: before any request, and before a change.</summary>
    private long readsFencedIn;
    private long changesFencedIn;

    /// <summary>A link, and how far it is prepared for requests.</summary>
    private sealed class LinkUse(PrimaryLink link, PrimaryTerm primary)
    {
        public volatile bool MayRead;
        public volatile bool MayChange;

        public PrimaryLink Link => link;

        public PrimaryTerm Primary => primary;

        /// <summary>The disk state of the guest's former connection. Set only if this first link may lack its writes.</summary>
        public PrimaryCache? Noted { get; init; }

        /// <summary>The guest was alive after the primary had admitted this link.</summary>
        public bool IsProven { get; set; }
    }

    /// <param name="Covers">For a flush: the changes of this connection, and of the endpoint, that had completed before it.</param>
    private readonly record struct Attempt(FrontRequest Request, PrimaryLink Link, int Age, long Start, (long Own, long All) Covers);

    public long LengthBytes => endpoint.Export.Device.LengthBytes;

    public DeviceCapabilities Capabilities => endpoint.Export.Device.Capabilities;

    public ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
        Execute(new(NbdOperation.Read, new(offsetBytes, destination.Length)) { Destination = destination });

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        Execute(new(NbdOperation.Write, new(offsetBytes, source.Length), flags) { Source = source });

    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Execute(new(NbdOperation.WriteZeroes, range, flags));

    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Execute(new(NbdOperation.Trim, range, flags));

    public ValueTask<BlockStatus> FlushAsync() => Execute(new(NbdOperation.Flush));

    public ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue) =>
        Execute(new(NbdOperation.BlockStatus, range) { Extents = extents, MaxExtents = maxExtents });

    public ValueTask DisposeAsync() => ValueTask.CompletedTask;

    private ValueTask<BlockStatus> Execute(in FrontRequest request) =>
        current is var use && (request.IsChange ? use.MayChange : use.MayRead) && !use.Link.HasEnded
            ? Send(use.Link, request)
            : SendWhenPreparedAsync(request);

    /// <summary>Allocates nothing unless the request must be repeated.</summary>
    private ValueTask<BlockStatus> Send(PrimaryLink link, in FrontRequest request)
    {
        (long, long) covers = request.Operation == NbdOperation.Flush ? (unflushed.Total, endpoint.Unflushed.Total) : default;
        Attempt attempt = new(request, link, ages.Begin(), Stopwatch.GetTimestamp(), covers);
        ValueTask<BlockStatus> result;
        try
        {
            result = link.SendAsync(request);
        }
        catch (Exception e)
        {
            result = ValueTask.FromException<BlockStatus>(e);
        }

        if (result.IsCompletedSuccessfully)
        {
            return Finish(attempt, result.Result);
        }

        PendingCall? call;
        lock (guard)
        {
            idle.TryPop(out call);
        }

        return (call ?? new(this)).Watch(attempt, result);
    }

    private ValueTask<BlockStatus> Finish(in Attempt attempt, BlockStatus status)
    {
        ages.End(attempt.Age);
        if (attempt.Link.Finish(attempt.Request, status, attempt.Start) && (status != BlockStatus.Ok || TryCount(attempt)))
        {
            if (DiskErrorHold.Holds(status) && endpoint.Follows)
            {
                return HoldAsync(attempt.Request, attempt.Link, status);
            }

            if (status is not (BlockStatus.Ok or BlockStatus.NotSupported))
            {
                return endpoint.FailAsync(client, status);
            }

            // A discard is a hint. The disk of the next primary may lack it.
            return new(status == BlockStatus.NotSupported && attempt.Request.Operation == NbdOperation.Trim ? BlockStatus.Ok : status);
        }

        attempt.Link.End("it no longer serves the volume");
        attempt.Request.Extents?.Clear();
        return SendWhenPreparedAsync(attempt.Request);
    }

    /// <summary>Only another node can cure a failed flush. A primary reports a lost write once, so a second one would succeed.</summary>
    private async ValueTask<BlockStatus> HoldAsync(FrontRequest request, PrimaryLink failing, BlockStatus error)
    {
        int age = ages.Begin();
        bool isCured = await errors.MayRepeatAsync(failing, request)
            || (await errors.IsCuredAsync(failing)
                && (request.IsChange || (await WaitForLinkAsync(request.IsChange))?.Cache.Node != failing.Cache.Node));
        ages.End(age);
        request.Extents?.Clear();
        return isCured ? await SendWhenPreparedAsync(request) : await endpoint.FailAsync(client, error);
    }

    /// <summary>False if a change must be repeated, because the next link may have been checked before the change was counted.</summary>
    private bool TryCount(in Attempt succeeded)
    {
        if (succeeded.Request.IsChange)
        {
            restores.NoteChange();
        }

        if (succeeded.Request.NeedsFlush)
        {
            unflushed.Add();
            endpoint.Unflushed.Add();
            return !succeeded.Link.HasEnded;
        }

        if (succeeded.Request.Operation == NbdOperation.Flush)
        {
            unflushed.Flushed(succeeded.Covers.Own);
            endpoint.Unflushed.Flushed(succeeded.Covers.All);
        }

        return true;
    }

    private async ValueTask<BlockStatus> SendWhenPreparedAsync(FrontRequest request)
    {
        int age = ages.Begin();
        PrimaryLink? link = await WaitForLinkAsync(request.IsChange);
        ages.End(age);
        return link is not null ? await Send(link, request)
            : hasFailed ? await endpoint.FailAsync(client, BlockStatus.IoError)
            : BlockStatus.Shutdown;
    }

    /// <returns>Null if the connection has ended or failed.</returns>
    private async Task<PrimaryLink?> WaitForLinkAsync(bool isChange)
    {
        while (true)
        {
            Task changed = Volatile.Read(ref linked).Task;
            LinkUse use = current;
            if (ended.Task.IsCompleted)
            {
                return null;
            }

            if (use.Link.HasEnded)
            {
                await Task.WhenAny(changed, ended.Task);
                continue;
            }

            await preparing.WaitAsync();
            try
            {
                if (!use.Link.HasEnded && await TryProveAsync(use) && await TryFenceAsync(use, isChange))
                {
                    return use.Link;
                }
            }
            finally
            {
                preparing.Release();
            }
        }
    }

    /// <summary>The former link may have been cut because the guest is dead and its successor has begun.</summary>
    private async Task<bool> TryProveAsync(LinkUse use)
    {
        if (!use.IsProven)
        {
            Task<bool> isAlive = client.ProveAliveAsync();
            use.IsProven = await Task.WhenAny(isAlive, ended.Task) == isAlive && await isAlive;
            if (!use.IsProven)
            {
                Disconnect("the guest failed the liveness probe");
            }
        }

        return use.IsProven;
    }

    /// <summary>Has the primary cut the links of other guests, which may be dead. Once a term, or two guests would never stop.</summary>
    private async Task<bool> TryFenceAsync(LinkUse use, bool isChange)
    {
        long term = use.Primary.Term;
        if ((isChange ? changesFencedIn : readsFencedIn) != term)
        {
            if (!await use.Link.FenceAsync(new(endpoint.Group, isChange)))
            {
                use.Link.End("another guest has connected");
                return false;
            }

            (readsFencedIn, changesFencedIn) = (term, isChange ? term : changesFencedIn);
        }

        if (!use.MayRead)
        {
            Node.Notes?.Write(endpoint.Volume.Uid, use.Link.Cache);
        }

        (use.MayRead, use.MayChange) = (true, changesFencedIn == term);
        return true;
    }

    /// <summary>A request that completes later. The object and its delegate are reused, so waiting does not allocate.</summary>
    private sealed class PendingCall : IValueTaskSource<BlockStatus>
    {
        private readonly GuestFront front;
        private readonly Action completed;
        private ManualResetValueTaskSourceCore<BlockStatus> core;
        private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter awaiter;

        /// <summary>Null while the request is being repeated.</summary>
        private Attempt? attempt;

        public PendingCall(GuestFront front) => (this.front, completed) = (front, Completed);

        public ValueTask<BlockStatus> Watch(in Attempt? begun, ValueTask<BlockStatus> result)
        {
            ValueTask<BlockStatus> answer = new(this, core.Version);
            (attempt, awaiter) = (begun, result.ConfigureAwait(false).GetAwaiter());
            awaiter.UnsafeOnCompleted(completed);
            return answer;
        }

        public BlockStatus GetResult(short token)
        {
            BlockStatus status = core.GetResult(token);
            core.Reset();
            (attempt, awaiter) = (null, default);
            lock (front.guard)
            {
                front.idle.Push(this);
            }

            return status;
        }

        public ValueTaskSourceStatus GetStatus(short token) => core.GetStatus(token);

        public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
            core.OnCompleted(continuation, state, token, flags);

        private void Completed()
        {
            BlockStatus status;
            try
            {
                status = awaiter.GetResult();
            }
            catch (Exception e)
            {
                // This is a bug of the disk. The NBD server logs it and answers EIO.
                if (attempt is { } failed)
                {
                    front.ages.End(failed.Age);
                    failed.Link.Finish(failed.Request, BlockStatus.IoError, failed.Start);
                }

                core.SetException(e);
                return;
            }

            ValueTask<BlockStatus> result = attempt is { } finished ? front.Finish(finished, status) : new(status);
            if (result.IsCompletedSuccessfully)
            {
                core.SetResult(result.Result);
                return;
            }

            (attempt, awaiter) = (null, result.ConfigureAwait(false).GetAwaiter());
            awaiter.UnsafeOnCompleted(completed);
        }
    }
}
