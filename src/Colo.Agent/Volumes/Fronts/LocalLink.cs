using System.Diagnostics;
using System.Runtime.CompilerServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>A front's connection to the primary in this process.</summary>
/// <remarks>
/// A disk that hangs keeps the buffers of its requests, and may use them long after a failover. So each request gets a buffer of its own.
/// The front can then repeat the request elsewhere and return the caller's buffer.
/// </remarks>
/// <param name="thread">Owned. Null: requests start on the caller's thread, as the simulator needs it.</param>
internal sealed class LocalLink(IClientDevice client, PrimaryCache cache, NbdExportMetrics metrics, LinkThread? thread)
    : PrimaryLink(cache, client.LengthBytes)
{
    /// <summary>
    /// Room for eight devices with 256 requests of 128 KiB each. Further requests wait. The pool is not the shared one, because the primary
    /// may need a buffer of that pool to complete a request.
    /// </summary>
    private static readonly BufferPool Buffers = new(256L << 20);

    private readonly IClientDevice client = client;
    private readonly NbdSessionCounters counters = metrics.Attach();
    private readonly TaskCompletionSource drained = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly CancellationTokenSource aborted = new(); // never disposed: it holds no timer
    private readonly Lock guard = new();
    private readonly HashSet<PendingCall> pending = [];
    private readonly Stack<PendingCall> idle = new();

    /// <summary>The requests in the primary, plus one until the link ends.</summary>
    private int users = 1;

    /// <summary>Completes when the link has ended and the primary has completed its last request.</summary>
    public Task Drained => drained.Task;

    public override ValueTask<BlockStatus> SendAsync(in FrontRequest request) =>
        request.Operation is not (NbdOperation.Read or NbdOperation.Write) ? Send(request, buffer: null)
        : Buffers.TryRent((int)request.Range.Length) is { } buffer ? Send(request, buffer)
        : SendWhenBufferIsFreeAsync(request);

    protected override void Abort()
    {
        PendingCall[] abandoned;
        lock (guard)
        {
            abandoned = [.. pending];
            pending.Clear();
        }

        client.End();
        aborted.Cancel();
        foreach (PendingCall call in abandoned)
        {
            call.Answer(BlockStatus.Shutdown);
        }

        Leave();
    }

    private async ValueTask<BlockStatus> SendWhenBufferIsFreeAsync(FrontRequest request)
    {
        try
        {
            return await Send(request, await Buffers.RentAsync((int)request.Range.Length, aborted.Token));
        }
        catch (OperationCanceledException)
        {
            return BlockStatus.Shutdown;
        }
    }

    private ValueTask<BlockStatus> Send(in FrontRequest request, PooledBuffer? buffer)
    {
        Interlocked.Increment(ref users);
        if (HasEnded)
        {
            buffer?.Dispose();
            Leave();
            return new(BlockStatus.Shutdown);
        }

        request.Source.CopyTo(buffer?.Memory ?? default);
        PendingCall waiting;
        ValueTask<BlockStatus> answer;
        lock (guard)
        {
            waiting = idle.TryPop(out PendingCall? reused) ? reused : new(this);
            waiting.Call = new(request, buffer, request.Extents is null ? null : [], Stopwatch.GetTimestamp());
            answer = !HasEnded && pending.Add(waiting) ? waiting.Task : new(BlockStatus.Shutdown);
        }

        if (thread is null || (CallerThread.MustOutliveDisks && GoesToAnotherThread(request.Operation)))
        {
            waiting.Start();
        }
        else
        {
            thread.Add(waiting.Start, request.Source.Length);
        }

        return answer;
    }

    /// <summary>The link's thread would only pass these on.</summary>
    private bool GoesToAnotherThread(NbdOperation operation) =>
        operation == NbdOperation.Flush || (operation == NbdOperation.Write && client.WritesOnAnotherThread);

    private ValueTask<BlockStatus> Execute(in Call call)
    {
        Memory<byte> data = call.Buffer?.Memory ?? default;
        return HasEnded
            ? new(BlockStatus.Shutdown)
            : (call.Request with { Source = data, Destination = data, Extents = call.Extents }).SendTo(client);
    }

    private void Completed(PendingCall waiting, BlockStatus status, Exception? thrown = null)
    {
        bool isAwaited;
        lock (guard)
        {
            isAwaited = pending.Remove(waiting);
        }

        Finish(waiting.Call, status, isAwaited);
        if (isAwaited)
        {
            waiting.Answer(status, thrown);
        }
    }

    private void Finish(in Call call, BlockStatus status, bool isAwaited)
    {
        if (isAwaited && status == BlockStatus.Ok)
        {
            if (call.Request.Operation == NbdOperation.Read)
            {
                call.Buffer!.Memory.CopyTo(call.Request.Destination);
            }

            call.Extents?.ForEach(call.Request.Extents!.Add);
        }

        call.Buffer?.Dispose();
        if (isAwaited)
        {
            counters.Count(call.Request.Operation, call.Request.Range.Length, status, Stopwatch.GetTimestamp() - call.Start);
        }

        Leave();
    }

    private void Leave()
    {
        if (Interlocked.Decrement(ref users) == 0 && drained.TrySetResult())
        {
            metrics.Detach(counters);
            thread?.Stop();
        }
    }

    /// <summary>A link that has ended reuses nothing, because the primary may still complete an abandoned call.</summary>
    private void Recycle(PendingCall call)
    {
        lock (guard)
        {
            if (!HasEnded)
            {
                idle.Push(call);
            }
        }
    }

    /// <summary>The caller's request, and the buffer and list that the primary gets instead of the caller's.</summary>
    private readonly record struct Call(FrontRequest Request, PooledBuffer? Buffer, List<BlockExtent>? Extents, long Start);

    /// <summary>The object and its delegates are reused, so that a request does not allocate.</summary>
    private sealed class PendingCall : IValueTaskSource<BlockStatus>
    {
        private readonly LocalLink link;
        private readonly Action completed;
        private ManualResetValueTaskSourceCore<BlockStatus> core;
        private ConfiguredValueTaskAwaitable<BlockStatus>.ConfiguredValueTaskAwaiter awaiter;

        public PendingCall(LocalLink link)
        {
            this.link = link;
            Start = Execute;
            completed = Complete;
        }

        public Call Call { get; set; }

        public Action Start { get; }

        public ValueTask<BlockStatus> Task => new(this, core.Version);

        public void Answer(BlockStatus status, Exception? thrown = null)
        {
            if (thrown is null)
            {
                core.SetResult(status);
            }
            else
            {
                core.SetException(thrown);
            }
        }

        public BlockStatus GetResult(short token)
        {
            BlockStatus status = core.GetResult(token);
            core.Reset();
            link.Recycle(this);
            return status;
        }

        public ValueTaskSourceStatus GetStatus(short token) => core.GetStatus(token);

        public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
            core.OnCompleted(continuation, state, token, flags);

        private void Execute()
        {
            try
            {
                awaiter = link.Execute(Call).ConfigureAwait(false).GetAwaiter();
            }
            catch (Exception e)
            {
                link.Completed(this, BlockStatus.IoError, e);
                return;
            }

            if (awaiter.IsCompleted)
            {
                completed();
            }
            else
            {
                awaiter.UnsafeOnCompleted(completed);
            }
        }

        private void Complete()
        {
            BlockStatus status;
            try
            {
                status = awaiter.GetResult();
            }
            catch (Exception e)
            {
                // No task surrounds this callback, so the exception would end the process.
                link.Completed(this, BlockStatus.IoError, e);
                return;
            }

            link.Completed(this, status);
        }
    }
}
