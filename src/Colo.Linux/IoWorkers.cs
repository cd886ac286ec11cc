using System.Runtime.InteropServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;

namespace Colo.Linux;

/// <summary>
/// Threads for blocking disk I/O. They start on demand and exit when idle. Each file has its own, so that a hung disk does not block
/// other files.
/// </summary>
internal sealed class IoWorkers(string name, int maxThreads)
{
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(10);

    private readonly Lock gate = new();
    private readonly WakeSignal work = new();
    private readonly TaskCompletionSource stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IoRequest? head;
    private IoRequest? tail;
    private int queued;
    private int threads;
    private int idle;
    private bool stopping;

    public long Submitted { get; private set; }

    public void Submit(IoRequest request)
    {
        bool isQueued;
        lock (gate)
        {
            isQueued = !stopping;
            if (isQueued)
            {
                Append(request);
            }
        }

        if (isQueued)
        {
            work.Wake();
        }
        else
        {
            request.File.Abandon(request);
        }
    }

    public Task StopAsync()
    {
        IoRequest? abandoned;
        lock (gate)
        {
            stopping = true;
            abandoned = head;
            head = tail = null;
            queued = 0;
            work.Wake(maxThreads);
            if (threads == 0)
            {
                stopped.TrySetResult();
            }
        }

        while (abandoned is not null)
        {
            IoRequest request = abandoned;
            abandoned = request.Next;
            request.Next = null;
            request.File.Abandon(request);
        }

        return stopped.Task;
    }

    private void Append(IoRequest request)
    {
        Submitted++;
        request.Next = null;
        if (tail is null)
        {
            head = request;
        }
        else
        {
            tail.Next = request;
        }

        tail = request;
        queued++;

        // A thread that was woken counts as idle until it has taken its request, which counts as queued until then.
        if (queued > idle && threads < maxThreads && StartWorker() is not null)
        {
            threads++;
        }
    }

    /// <summary>One worker is enough to empty the queue, so only the first one is worth waiting for.</summary>
    private Thread? StartWorker() => threads == 0 ? BackgroundThread.Start(name, Work) : BackgroundThread.TryStart(name, Work);

    private void Work()
    {
        using BounceBuffer bounce = new();
        while (Take() is { } request)
        {
            // Send the replies of a flush group together.
            using (IoBatch.Begin())
            {
                request.File.Run(request, bounce);
            }
        }
    }

    private IoRequest? Take()
    {
        lock (gate)
        {
            while (head is null)
            {
                if (stopping || !WaitForWork())
                {
                    EndThread();
                    return null;
                }
            }

            IoRequest request = head;
            IoRequest last = request;
            for (queued--; last.Next is { } next && CanMerge(request, last, next); queued--)
            {
                last = next;
            }

            head = last.Next;
            tail = head is null ? null : tail;
            last.Next = null;
            return request;
        }
    }

    private static bool CanMerge(IoRequest first, IoRequest last, IoRequest next) =>
        (first.Kind, next.Kind) is (IoKind.LargeWrite, IoKind.LargeWrite)
        && next.Range.Offset == last.Range.End && next.Range.End - first.Range.Offset <= BounceBuffer.LengthBytes;

    private bool WaitForWork()
    {
        idle++;
        bool pulsed = work.Wait(gate, IdleTime);
        idle--;
        return pulsed || head is not null || stopping;
    }

    private void EndThread()
    {
        threads--;
        if (stopping && threads == 0)
        {
            stopped.TrySetResult();
        }
    }
}

internal enum IoKind
{
    Read,
    Write,

    /// <summary>See <see cref="LargeWrites"/>. A worker takes adjacent ones together.</summary>
    LargeWrite,
    WriteZeroes,
    Discard,
    Flush,
    Extents,
    DropCache,

    /// <summary>An internal request that runs the waiting flushes. It is not awaited.</summary>
    FlushGroup,
}

/// <summary>A pooled request for a worker. Await it exactly once. The continuation runs on the worker.</summary>
internal sealed class IoRequest(RawFile file) : IValueTaskSource<BlockStatus>
{
    private ManualResetValueTaskSourceCore<BlockStatus> completion;

    public RawFile File => file;

    public IoKind Kind { get; set; }

    public BlockRange Range { get; set; }

    public Memory<byte> Memory { get; set; }

    public RequestFlags Flags { get; set; }

    public IList<BlockExtent>? Extents { get; set; }

    public int MaxExtents { get; set; }

    /// <summary>The range lock of an O_DIRECT write, held until the request completes.</summary>
    public RangeLock.Held Held { get; set; }

    /// <summary>Links the request into one list at a time: the work queue, the pool, a flush group or a merged write.</summary>
    public IoRequest? Next { get; set; }

    public ValueTask<BlockStatus> Task => new(this, completion.Version);

    /// <summary>The cast is safe, because a write only reads its payload.</summary>
    public void SetSource(ReadOnlyMemory<byte> source) => Memory = MemoryMarshal.AsMemory(source);

    public void Complete(BlockStatus status)
    {
        RangeLock.Held held = Held;
        Held = default;
        held.Dispose();
        completion.SetResult(status);
    }

    public BlockStatus GetResult(short token)
    {
        BlockStatus status = completion.GetResult(token);
        completion.Reset();
        Memory = default;
        Extents = null;
        file.Recycle(this);
        return status;
    }

    public ValueTaskSourceStatus GetStatus(short token) => completion.GetStatus(token);

    public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        completion.OnCompleted(continuation, state, token, flags);
}
