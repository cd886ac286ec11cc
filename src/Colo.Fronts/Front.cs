using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Server;

namespace Colo.Fronts;

/// <summary>
/// A volume as a disk on any node. It sends each request to the current primary. If the link to the primary ends first, it repeats the
/// request on the next link. A subclass decides whom the front admits.
/// </summary>
/// <remarks>This file has the requests. Front.Follow.cs reads the record and keeps the link.</remarks>
public abstract partial class Front : RequestDevice
{
    private readonly TimeProvider time;
    private readonly DiskErrorHold errors;
    private readonly RequestAges ages = new();
    private readonly RequestLimiter limiter;
    private readonly Stack<PendingCall> idle = new();

    /// <summary>The shared count is not enough, because a new guest can flush before this front has noticed a loss.</summary>
    private readonly UnflushedChanges unflushed = new();
    private readonly UnflushedChanges? shared;

    /// <param name="shared">The changes of all fronts that may have the same user.</param>
    /// <param name="limiter">The limiter of those fronts.</param>
    private protected Front(TimeProvider time, UnflushedChanges? shared = null, RequestLimiter? limiter = null)
    {
        (this.time, this.shared, errors, restores) = (time, shared, new(MayFailOverAsync, time), new(time));
        this.limiter = limiter ?? new(time);
    }

    /// <summary>A link, and how far it is prepared for requests.</summary>
    protected sealed class LinkUse(PrimaryLink link, PrimaryTerm primary)
    {
        internal volatile bool MayRead;
        internal volatile bool MayChange;
        internal volatile bool HasServed;

        public PrimaryLink Link => link;

        public PrimaryTerm Primary => primary;
    }

    /// <param name="FormerExtents">The length of the caller's list before the first attempt.</param>
    private readonly record struct Call(FrontRequest Request, int Age, int FormerExtents);

    /// <param name="Covers">For a flush: the changes that had completed before it.</param>
    private readonly record struct Attempt(Call Call, LinkUse Use, long Start, (long Own, long Shared) Covers);

    protected Lock Guard { get; } = new();

    /// <inheritdoc cref="RequestAges.StalledFor"/>
    protected TimeSpan StalledFor() => ages.StalledFor(time);

    /// <summary>Opens the link for a request that waits. Otherwise it must end the link or the front.</summary>
    protected virtual Task PrepareAsync(LinkUse use, bool isChange)
    {
        (use.MayRead, use.MayChange) = (true, true);
        return Task.CompletedTask;
    }

    /// <summary>Every error passes through this on its way to the user.</summary>
    protected virtual ValueTask<BlockStatus> AnswerAsync(NbdOperation operation, BlockStatus error) => new(error);

    protected override ValueTask<BlockStatus> Execute(in FrontRequest request) =>
        current?.Link.Limits() is { } limits && RequestLimiter.Counts(request) && !limiter.TryAdmit(limits, request)
            ? BeginWhenAdmittedAsync(request)
            : Begin(request);

    /// <returns>Null if the front has ended.</returns>
    protected async Task<LinkUse?> WaitForLinkAsync(bool isChange = false)
    {
        while (true)
        {
            Task changed = Volatile.Read(ref linked).Task;
            LinkUse? use = LiveLink;
            if (end is not null)
            {
                return null;
            }

            if (use is not null && (isChange ? use.MayChange : use.MayRead))
            {
                return use;
            }

            await (use is null ? changed : PrepareAsync(use, isChange));
        }
    }

    /// <summary>The request of a front that has ended fails like any other.</summary>
    private async ValueTask<BlockStatus> BeginWhenAdmittedAsync(FrontRequest request)
    {
        await limiter.WaitAsync(() => current!.Link.Limits(), request, Ended).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return await Begin(request);
    }

    private ValueTask<BlockStatus> Begin(in FrontRequest request)
    {
        Call call = new(request, ages.Begin(), request.Extents?.Count ?? 0);
        return LiveLink is { } use && (request.IsChange ? use.MayChange : use.MayRead) ? Send(use, call) : SendWhenPreparedAsync(call);
    }

    /// <summary>Allocates nothing unless the request must be repeated.</summary>
    private ValueTask<BlockStatus> Send(LinkUse use, in Call call)
    {
        (long, long) covers = call.Request.Operation == NbdOperation.Flush ? (unflushed.Total, shared?.Total ?? 0) : default;
        Attempt attempt = new(call, use, Stopwatch.GetTimestamp(), covers);
        ValueTask<BlockStatus> result;
        try
        {
            result = use.Link.SendAsync(call.Request);
        }
        catch (Exception e)
        {
            result = ValueTask.FromException<BlockStatus>(e);
        }

        if (result.IsCompletedSuccessfully)
        {
            return Finish(attempt, result.Result);
        }

        PendingCall? pending;
        lock (Guard)
        {
            idle.TryPop(out pending);
        }

        return (pending ?? new(this)).Watch(attempt, result);
    }

    private ValueTask<BlockStatus> Finish(in Attempt attempt, BlockStatus status)
    {
        (Call call, PrimaryLink link) = (attempt.Call, attempt.Use.Link);
        if (link.Finish(call.Request, status, attempt.Start) && (status != BlockStatus.Ok || TryCount(attempt)))
        {
            return DiskErrorHold.Holds(status) && Follows ? HoldAsync(call, link, status) : Complete(call, status);
        }

        link.End("it no longer serves the volume");
        return SendWhenPreparedAsync(call);
    }

    /// <summary>False if a change must be repeated, because the next link may have been checked before the change was counted.</summary>
    private bool TryCount(in Attempt succeeded)
    {
        FrontRequest request = succeeded.Call.Request;
        succeeded.Use.HasServed = true;
        if (request.IsChange)
        {
            restores.NoteChange();
        }

        if (request.NeedsFlush)
        {
            unflushed.Add();
            shared?.Add();
            return !succeeded.Use.Link.HasEnded;
        }

        if (request.Operation == NbdOperation.Flush)
        {
            unflushed.Flushed(succeeded.Covers.Own);
            shared?.Flushed(succeeded.Covers.Shared);
        }

        return true;
    }

    private ValueTask<BlockStatus> Complete(in Call call, BlockStatus status)
    {
        ages.End(call.Age);
        return status == BlockStatus.Ok ? new(status) : AnswerAsync(call.Request.Operation, status);
    }

    private async ValueTask<BlockStatus> SendWhenPreparedAsync(Call call)
    {
        while (call.Request.Extents is { } extents && extents.Count > call.FormerExtents)
        {
            extents.RemoveAt(extents.Count - 1);
        }

        return await WaitForLinkAsync(call.Request.IsChange) is { } use ? await Send(use, call) : await Complete(call, end!.Status);
    }

    private async ValueTask<BlockStatus> HoldAsync(Call call, PrimaryLink failing, BlockStatus error)
    {
        bool isCured = await errors.MayRepeatAsync(failing, call.Request)
            || (await errors.IsCuredAsync(failing) && (call.Request.Operation != NbdOperation.Flush || await MayFlushAgainAsync(failing)));
        return isCured ? await SendWhenPreparedAsync(call) : await Complete(call, error);
    }

    /// <summary>A primary reports a lost write only once. So only another node or a recopy cures a failed flush.</summary>
    private async Task<bool> MayFlushAgainAsync(PrimaryLink failing) =>
        (await WaitForLinkAsync())?.Link.Cache is not { } next || next.Node != failing.Cache.Node
        || (next.Life != failing.Cache.Life && next.HasWritesOf(failing.Cache));

    /// <summary>Another term counts too, because the link may not have ended yet, or the record may be a restored one.</summary>
    private async Task<bool> MayFailOverAsync()
    {
        await Task.Delay(PollInterval, time);
        return (await ReadRecordAsync(CancellationToken.None)).Record is not { } record
            || record.SecondaryState == SecondaryState.InSync || record.Term != last!.Primary.Term;
    }

    /// <summary>A request that completes later. The object and its delegate are reused, so waiting does not allocate.</summary>
    private sealed class PendingCall : IValueTaskSource<BlockStatus>
    {
        private readonly Front front;
        private readonly Action completed;
        private ManualResetValueTaskSourceCore<BlockStatus> core;
        private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter awaiter;

        /// <summary>Null while the request is being repeated.</summary>
        private Attempt? attempt;

        public PendingCall(Front front) => (this.front, completed) = (front, Completed);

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
            lock (front.Guard)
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
                // This is a bug of the disk. The caller logs it and answers EIO.
                if (attempt is { } failed)
                {
                    front.ages.End(failed.Call.Age);
                    failed.Use.Link.Finish(failed.Call.Request, BlockStatus.IoError, failed.Start);
                }

                core.SetException(e);
                return;
            }

            ValueTask<BlockStatus> result;
            try
            {
                result = attempt is { } finished ? front.Finish(finished, status) : new(status);
            }
            catch (Exception e)
            {
                // No task surrounds this callback, so the exception would end the process.
                front.FailAfter(e);
                core.SetException(e);
                return;
            }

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
