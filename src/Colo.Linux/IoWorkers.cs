using System.Runtime.InteropServices;
using System.Threading.Tasks.Sources;
using Colo.Blocks;

namespace Colo.Linux;

/// <summary>
/// The slow path: threads that wait for a disk so that no connection has to. At most <c>maxThreads</c>, started when there is work
/// for one more, gone after a while without any. Each file has its own, so that a hung disk holds up only itself.
/// </summary>
internal sealed class IoWorkers(string name, int maxThreads)
{
    private static readonly TimeSpan IdleTime = TimeSpan.FromSeconds(10);

    private readonly object gate = new();
    private readonly TaskCompletionSource stopped = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private IoRequest? head;
    private IoRequest? tail;
    private int queued;
    private int threads;
    private int idle;
    private bool stopping;

    /// <summary>Requests that went this way since the start.</summary>
    public long Submitted { get; private set; }

    /// <summary>Has a worker run the request; a stopped pool completes it with Shutdown.</summary>
    public void Submit(IoRequest request)
    {
        lock (gate)
        {
            if (!stopping)
            {
                Append(request);
                return;
            }
        }

        request.File.Abandon(request);
    }

    /// <summary>Completes what no worker has begun with Shutdown; ends when the last worker has.</summary>
    public Task StopAsync()
    {
        IoRequest? abandoned;
        lock (gate)
        {
            stopping = true;
            abandoned = head;
            head = tail = null;
            queued = 0;
            Monitor.PulseAll(gate);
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
        if (queued > idle && threads < maxThreads)
        {
            threads++;
            new Thread(Work) { IsBackground = true, Name = name }.Start();
        }
        else
        {
            Monitor.Pulse(gate);
        }
    }

    private void Work()
    {
        using BounceBuffer bounce = new();
        while (Take() is { } request)
        {
            // Replies of one completion leave together; a group of flushes has many.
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
            queued--;
            head = request.Next;
            tail = head is null ? null : tail;
            request.Next = null;
            return request;
        }
    }

    /// <summary>False where nothing came for long.</summary>
    private bool WaitForWork()
    {
        idle++;
        bool pulsed = Monitor.Wait(gate, IdleTime);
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
    WriteZeroes,
    Discard,
    Flush,
    Extents,

    /// <summary>Not a caller's: has a worker answer the flushes that wait. Nobody awaits it.</summary>
    FlushGroup,
}

/// <summary>
/// A request on the slow path: from its submission until its awaiter has taken the status, then back in its file's pool. Whoever
/// awaits it gets the status once; the continuation runs on the worker.
/// </summary>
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

    /// <summary>Held while the request is queued and runs; the default where none is needed.</summary>
    public RangeLock.Held Held { get; set; }

    /// <summary>In the queue of the workers, in the pool, or in a group of flushes: one at a time.</summary>
    public IoRequest? Next { get; set; }

    public ValueTask<BlockStatus> Task => new(this, completion.Version);

    /// <summary>The payload of a write is only ever read; the device's contract has it as ReadOnlyMemory.</summary>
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
