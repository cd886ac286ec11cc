using System.Threading.Tasks.Sources;
using Colo.Blocks;
using Colo.Nbd.Wire;

namespace Colo.Nbd.Client;

/// <summary>A request and its task. Pooled, so that a request does not allocate.</summary>
/// <remarks>
/// It completes when the reply has arrived and the payload has been sent. A server may reply early, while the sender still reads the
/// caller's buffer.
/// </remarks>
internal sealed class PendingRequest(RequestPool pool) : IValueTaskSource<BlockStatus>
{
    private const int Answered = 1;
    private const int PayloadSent = 2;

    /// <summary>Limits the memory that a server's reply can use.</summary>
    private const int MaxCollectedExtents = 65536;

    private ManualResetValueTaskSourceCore<BlockStatus> core;
    private BlockStatus status;
    private int phase;
    private int extentsBase;

    public NbdCommand Command { get; private set; }

    public NbdCommandFlags Flags { get; private set; }

    /// <summary>In bytes. A checkpoint carries its epoch here.</summary>
    public long Offset { get; private set; }

    public long Length { get; private set; }

    public Memory<byte> Destination { get; set; }

    public ReadOnlyMemory<byte> Source { get; set; }

    /// <summary>Position in call order.</summary>
    public long Sequence { get; set; }

    public int Index { get; set; }

    public uint Generation { get; set; }

    public long SentTimestamp { get; set; }

    public ReplyProgress Reply { get; } = new();

    public IList<BlockExtent>? Extents { get; private set; }

    public int MaxExtents { get; private set; }

    public short Version => core.Version;

    public ulong Cookie => ((ulong)Generation << 32) | (uint)Index;

    public void Start(NbdCommand command, NbdCommandFlags flags, long offset, long length)
    {
        (Command, Flags, Offset, Length) = (command, flags, offset, length);
        phase = PayloadSent;
        Reply.Reset();
    }

    public void CollectInto(IList<BlockExtent> extents, int maxExtents) =>
        (Extents, MaxExtents, extentsBase) = (extents, Math.Min(maxExtents, MaxCollectedExtents), extents.Count);

    public void AddExtent(BlockExtent extent)
    {
        if (Extents!.Count - extentsBase < MaxExtents)
        {
            Extents.Add(extent);
        }
    }

    /// <summary>Delays completion until <see cref="EndSending"/>, because the payload is sent from the caller's buffer.</summary>
    public void BeginSending() => phase = 0;

    public void EndSending()
    {
        if (Interlocked.Or(ref phase, PayloadSent) == Answered)
        {
            core.SetResult(status);
        }
    }

    public void Answer(BlockStatus answer)
    {
        status = answer;
        if (answer != BlockStatus.Ok)
        {
            ForgetExtents();
        }

        if (phase == PayloadSent || Interlocked.Or(ref phase, Answered) == PayloadSent)
        {
            core.SetResult(answer);
        }
    }

    public BlockStatus GetResult(short token)
    {
        BlockStatus result = core.GetResult(token);
        core.Reset();
        Destination = default;
        Source = default;
        Extents = null;
        pool.Return(this);
        return result;
    }

    public ValueTaskSourceStatus GetStatus(short token) => core.GetStatus(token);

    public void OnCompleted(Action<object?> continuation, object? state, short token, ValueTaskSourceOnCompletedFlags flags) =>
        core.OnCompleted(continuation, state, token, flags);

    private void ForgetExtents()
    {
        while (Extents is not null && Extents.Count > extentsBase)
        {
            Extents.RemoveAt(Extents.Count - 1);
        }
    }
}

/// <summary>A request returns to the pool when its caller has read the result.</summary>
internal sealed class RequestPool
{
    /// <summary>Far above any usual queue depth.</summary>
    private const int MaxPooled = 8192;

    private readonly Lock gate = new();
    private readonly Stack<PendingRequest> pool = new();

    public PendingRequest Rent(NbdCommand command, NbdCommandFlags flags, long offset, long length)
    {
        PendingRequest? request;
        lock (gate)
        {
            pool.TryPop(out request);
        }

        request ??= new PendingRequest(this);
        request.Start(command, flags, offset, length);
        return request;
    }

    public void Return(PendingRequest request)
    {
        lock (gate)
        {
            if (pool.Count < MaxPooled)
            {
                pool.Push(request);
            }
        }
    }
}

/// <summary>The requests in flight. A cookie consists of a slot and its use count, so a duplicate reply matches nothing.</summary>
/// <remarks>Changes need the pipeline's lock. The receive thread calls <see cref="Find"/> without it.</remarks>
internal sealed class RequestTable
{
    private readonly PendingRequest?[] requests;
    private readonly uint[] generations;
    private readonly int[] freeIndexes;
    private int freeCount;

    public RequestTable(int slots)
    {
        requests = new PendingRequest?[slots];
        generations = new uint[slots];
        freeIndexes = new int[slots];
        FreeAll();
    }

    public bool HasFree => freeCount > 0;

    public int Count => requests.Length - Volatile.Read(ref freeCount);

    public PendingRequest? Find(ulong cookie)
    {
        uint index = (uint)cookie;
        PendingRequest? request = index < (uint)requests.Length ? requests[index] : null;
        return request is not null && request.Cookie == cookie ? request : null;
    }

    public void Add(PendingRequest request)
    {
        int index = freeIndexes[--freeCount];
        request.Index = index;
        request.Generation = ++generations[index];
        requests[index] = request;
    }

    public void Remove(PendingRequest request)
    {
        requests[request.Index] = null;
        freeIndexes[freeCount++] = request.Index;
    }

    public List<PendingRequest> TakeAll()
    {
        List<PendingRequest> all = [.. requests.OfType<PendingRequest>()];
        all.Sort(static (x, y) => x.Sequence.CompareTo(y.Sequence));
        Array.Clear(requests);
        FreeAll();
        return all;
    }

    public long? OldestTimestamp()
    {
        long oldest = long.MaxValue;
        foreach (PendingRequest? request in requests)
        {
            oldest = request is null ? oldest : Math.Min(oldest, request.SentTimestamp);
        }

        return oldest == long.MaxValue ? null : oldest;
    }

    private void FreeAll()
    {
        for (int i = 0; i < freeIndexes.Length; i++)
        {
            // Use low indexes first, so that a shallow queue stays in a few cache lines.
            freeIndexes[i] = freeIndexes.Length - 1 - i;
        }

        freeCount = freeIndexes.Length;
    }
}

/// <summary>Tracks the ranges and errors in the chunks of one reply, in bounded memory.</summary>
internal sealed class ReplyProgress
{
    /// <summary>Maximum number of disjoint ranges in a read reply. Real servers send them nearly in order.</summary>
    private const int MaxRuns = 4096;

    private const int MaxErrorChunks = 64;

    private long contiguousEnd;
    private List<(long Start, long End)>? runs;
    private int errorChunks;

    public BlockStatus Error { get; private set; }

    public bool HasExtents { get; set; }

    public bool HasOtherContext { get; set; }

    public void Reset()
    {
        contiguousEnd = 0;
        runs?.Clear();
        errorChunks = 0;
        Error = BlockStatus.Ok;
        HasExtents = false;
        HasOtherContext = false;
    }

    public bool IsComplete(long length) => contiguousEnd == length;

    public bool TryAddError(BlockStatus error)
    {
        Error = Error == BlockStatus.Ok ? error : Error;
        return ++errorChunks <= MaxErrorChunks;
    }

    /// <returns>False if it overlaps an earlier range (proto.md forbids it), or is too scattered.</returns>
    public bool TryAddRun(long start, long end)
    {
        if (start == contiguousEnd && runs is null or { Count: 0 })
        {
            contiguousEnd = end;
            return true;
        }

        return TryAddScattered(start, end);
    }

    /// <summary>Runs above the contiguous start are kept sorted and merged with their neighbours.</summary>
    private bool TryAddScattered(long start, long end)
    {
        if (start < contiguousEnd)
        {
            return false;
        }

        runs ??= [];
        int at = runs.BinarySearch((start, end), RunByStart.Instance);
        if (at >= 0)
        {
            return false;
        }

        at = ~at;
        bool joinsBefore = at > 0 && runs[at - 1].End == start;
        bool joinsAfter = at < runs.Count && runs[at].Start == end;
        if ((at > 0 && runs[at - 1].End > start) || (at < runs.Count && runs[at].Start < end))
        {
            return false;
        }

        switch (joinsBefore, joinsAfter)
        {
            case (true, true):
                runs[at - 1] = (runs[at - 1].Start, runs[at].End);
                runs.RemoveAt(at);
                break;
            case (true, false):
                runs[at - 1] = (runs[at - 1].Start, end);
                break;
            case (false, true):
                runs[at] = (start, runs[at].End);
                break;
            default:
                runs.Insert(at, (start, end));
                break;
        }

        if (runs[0].Start == contiguousEnd)
        {
            contiguousEnd = runs[0].End;
            runs.RemoveAt(0);
        }

        return runs.Count <= MaxRuns;
    }

    private sealed class RunByStart : IComparer<(long Start, long End)>
    {
        public static readonly RunByStart Instance = new();

        public int Compare((long Start, long End) x, (long Start, long End) y) => x.Start.CompareTo(y.Start);
    }
}
