using System.Buffers;
using System.Numerics;
using System.Runtime.InteropServices;

namespace Colo.Blocks;

/// <summary>A thread-safe pool of pinned buffers, aligned for O_DIRECT. Rented and idle buffers together never exceed the limit.</summary>
/// <remarks>Size classes are powers of two from 4 KiB. At the limit, the pool frees idle buffers of other classes.</remarks>
public sealed class BufferPool
{
    public const int AlignmentBytes = 4096;

    /// <summary>The largest NBD payload (32 MiB) and a few blocks around it for a read-modify-write.</summary>
    public const int MaxBufferBytes = 64 << 20;

    private static readonly int ClassCount = BitOperations.Log2(MaxBufferBytes / AlignmentBytes) + 1;

    private readonly Lock gate = new();
    private readonly Stack<PooledBuffer>[] idle;
    private readonly Queue<Waiter> waiters = new();
    private long heldBytes;
    private long rentedBytes;

    /// <param name="limitBytes">Must fit the largest buffer. Each buffer uses its size class plus 4 KiB.</param>
    public BufferPool(long limitBytes)
    {
        ArgumentOutOfRangeException.ThrowIfLessThan(limitBytes, 2 * AlignmentBytes);
        LimitBytes = limitBytes;
        idle = new Stack<PooledBuffer>[ClassCount];
        for (int i = 0; i < ClassCount; i++)
        {
            idle[i] = new Stack<PooledBuffer>();
        }
    }

    public static BufferPool Shared { get; } = new(512L << 20);

    public long LimitBytes { get; }

    /// <summary>Lets tests check that no buffer leaks.</summary>
    internal long RentedBytes => Volatile.Read(ref rentedBytes);

    public long HeldBytes => Volatile.Read(ref heldBytes);

    /// <summary>Returns an uninitialised buffer, or null if the limit is reached or other callers are waiting.</summary>
    public PooledBuffer? TryRent(int lengthBytes)
    {
        int sizeClass = ClassOf(lengthBytes);
        lock (gate)
        {
            return waiters.Count > 0 ? null : Take(sizeClass, lengthBytes);
        }
    }

    /// <summary>Returns an uninitialised buffer. At the limit, callers wait in FIFO order.</summary>
    public ValueTask<PooledBuffer> RentAsync(int lengthBytes, CancellationToken cancellationToken = default)
    {
        int sizeClass = ClassOf(lengthBytes);
        if (CostOf(sizeClass) > LimitBytes)
        {
            throw new BufferPoolExhaustedException($"a buffer of {lengthBytes} bytes never fits a pool of {LimitBytes}");
        }

        lock (gate)
        {
            if (waiters.Count == 0 && Take(sizeClass, lengthBytes) is { } buffer)
            {
                return new(buffer);
            }

            Waiter waiter = new(sizeClass, lengthBytes, cancellationToken);
            waiters.Enqueue(waiter);
            return new(waiter.Task);
        }
    }

    internal void Return(PooledBuffer buffer)
    {
        List<(Waiter Waiter, PooledBuffer Buffer)>? served = null;
        lock (gate)
        {
            rentedBytes -= CostOf(buffer.SizeClass);
            idle[buffer.SizeClass].Push(buffer);
            while (waiters.TryPeek(out Waiter? next))
            {
                PooledBuffer? taken = next.IsCancelled ? null : Take(next.SizeClass, next.LengthBytes);
                if (taken is null && !next.IsCancelled)
                {
                    break;
                }

                waiters.Dequeue();
                if (taken is not null)
                {
                    (served ??= []).Add((next, taken));
                }
            }
        }

        if (served is null)
        {
            return;
        }

        foreach ((Waiter waiter, PooledBuffer taken) in served)
        {
            if (!waiter.TrySetResult(taken))
            {
                taken.Dispose();
            }
        }
    }

    private PooledBuffer? Take(int sizeClass, int lengthBytes)
    {
        if (!idle[sizeClass].TryPop(out PooledBuffer? buffer))
        {
            if (!MakeRoom(CostOf(sizeClass)))
            {
                return null;
            }

            buffer = new PooledBuffer(this, sizeClass, AlignmentBytes << sizeClass);
            heldBytes += CostOf(sizeClass);
        }

        rentedBytes += CostOf(sizeClass);
        buffer.MarkRented(lengthBytes);
        return buffer;
    }

    private bool MakeRoom(long cost)
    {
        if (rentedBytes + cost > LimitBytes)
        {
            return false;
        }

        for (int i = ClassCount - 1; i >= 0; i--)
        {
            while (heldBytes + cost > LimitBytes && idle[i].TryPop(out _))
            {
                heldBytes -= CostOf(i);
            }
        }

        return true;
    }

    private static int ClassOf(int lengthBytes)
    {
        ArgumentOutOfRangeException.ThrowIfNegative(lengthBytes);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(lengthBytes, MaxBufferBytes);
        return lengthBytes <= AlignmentBytes ? 0 : BitOperations.Log2((uint)(lengthBytes - 1)) - BitOperations.Log2(AlignmentBytes) + 1;
    }

    private static long CostOf(int sizeClass) => ((long)AlignmentBytes << sizeClass) + AlignmentBytes;

    private sealed class Waiter : TaskCompletionSource<PooledBuffer>
    {
        private readonly CancellationTokenRegistration registration;

        public Waiter(int sizeClass, int lengthBytes, CancellationToken cancellationToken)
            : base(TaskCreationOptions.RunContinuationsAsynchronously)
        {
            SizeClass = sizeClass;
            LengthBytes = lengthBytes;
            registration = cancellationToken.Register(() => TrySetCanceled(cancellationToken));
        }

        public int SizeClass { get; }

        public int LengthBytes { get; }

        public bool IsCancelled => Task.IsCompleted;

        public new bool TrySetResult(PooledBuffer buffer)
        {
            registration.Dispose();
            return base.TrySetResult(buffer);
        }
    }
}

/// <summary>A rented buffer. Dispose it exactly once, because the pool reuses the object.</summary>
public sealed class PooledBuffer : IMemoryOwner<byte>
{
    private readonly BufferPool pool;
    private readonly byte[] pinned;
    private readonly int alignedStart;
    private int rented;

    internal PooledBuffer(BufferPool pool, int sizeClass, int capacityBytes)
    {
        this.pool = pool;
        SizeClass = sizeClass;
        pinned = GC.AllocateUninitializedArray<byte>(capacityBytes + BufferPool.AlignmentBytes, pinned: true);
        nint address = Marshal.UnsafeAddrOfPinnedArrayElement(pinned, 0);
        alignedStart = (int)(-address & (BufferPool.AlignmentBytes - 1));
    }

    public int LengthBytes { get; private set; }

    /// <summary>Has exactly the requested length.</summary>
    public Memory<byte> Memory => Volatile.Read(ref rented) == 1
        ? pinned.AsMemory(alignedStart, LengthBytes)
        : throw new ObjectDisposedException(nameof(PooledBuffer));

    public Span<byte> Span => Memory.Span;

    internal int SizeClass { get; }

    /// <summary>Released with the buffer. See <see cref="BufferShare"/>.</summary>
    internal SemaphoreSlim? Share { get; set; }

    public void Dispose()
    {
        if (Interlocked.Exchange(ref rented, 0) == 0)
        {
            throw new InvalidOperationException("a buffer was disposed twice");
        }

        SemaphoreSlim? share = Share;
        Share = null;
        pool.Return(this);
        share?.Release();
    }

    internal void MarkRented(int lengthBytes)
    {
        LengthBytes = lengthBytes;
        Volatile.Write(ref rented, 1);
    }
}

public sealed class BufferPoolExhaustedException(string message) : Exception(message);
