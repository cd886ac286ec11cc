using System.Buffers;

namespace Colo.Nbd.Server.Transmission;

/// <summary>Keeps each request contiguous, so that the device gets the payload without a copy. Not thread-safe.</summary>
internal sealed class ReceiveWindow
{
    /// <summary>If at least this much of a payload is missing, a receive stops at its end. That avoids moving the next request.</summary>
    private const int ExactReceiveBytes = 64 << 10;

    private readonly ReceiveBufferPool buffers;
    private int receiveLimit;
    private int bufferWanted;

    public ReceiveWindow(int standardBytes, long maxBytes, ExportMemory memory)
    {
        buffers = new ReceiveBufferPool(standardBytes, maxBytes, memory);
        Buffer = buffers.Rent(standardBytes);
        receiveLimit = Buffer.Capacity;
    }

    public ReceiveBuffer Buffer { get; private set; }

    /// <summary>Never empty after <see cref="TryMakeSpace"/> returned true.</summary>
    public Memory<byte> Space => Buffer.FreeSpace[..Math.Min(receiveLimit, Buffer.FreeSpace.Length)];

    /// <summary>True if <see cref="TryMakeSpace"/> failed and would still fail.</summary>
    public bool IsBlocked => bufferWanted > 0 && !CanGetBuffer();

    /// <summary>Provides <paramref name="wholeBytes"/> of contiguous space, starting at the first unread byte.</summary>
    /// <returns>False if pending writes hold all buffers.</returns>
    public bool TryMakeSpace(int wholeBytes)
    {
        if (Buffer.Available == 0 && Buffer.IsExclusive)
        {
            Buffer.Compact();
        }

        bool fits = Buffer.Capacity - Buffer.Start >= wholeBytes;
        bool returnsToStandard = Buffer.Capacity > buffers.StandardBytes && wholeBytes <= buffers.StandardBytes;
        if (!fits && !returnsToStandard && wholeBytes <= Buffer.Capacity && Buffer.IsExclusive)
        {
            Buffer.Compact();
        }
        else if (!fits || returnsToStandard)
        {
            bufferWanted = Math.Max(wholeBytes, buffers.StandardBytes);
            if (!CanGetBuffer())
            {
                return false;
            }

            ReceiveBuffer next = buffers.Rent(bufferWanted);
            next.TakeUnreadOf(Buffer);
            Buffer.Release();
            Buffer = next;
        }

        bufferWanted = 0;
        int missing = wholeBytes - Buffer.Available;
        receiveLimit = missing >= ExactReceiveBytes ? missing : Buffer.Capacity;
        return true;
    }

    /// <summary>An exclusive buffer is released when it is replaced. Counting it against the limit could deadlock the session.</summary>
    private bool CanGetBuffer() => Buffer.IsExclusive || buffers.CanRent(bufferWanted);
}

/// <summary>
/// A reference-counted buffer. The session holds one reference, and each pending write holds another. Only the session changes the
/// positions.
/// </summary>
internal sealed class ReceiveBuffer
{
    private readonly ReceiveBufferPool pool;
    private readonly byte[] array;
    private int references = 1;

    public ReceiveBuffer(ReceiveBufferPool pool, int capacityBytes)
    {
        this.pool = pool;
        array = ArrayPool<byte>.Shared.Rent(capacityBytes);
        Capacity = capacityBytes;
    }

    public int Capacity { get; }

    public int Start { get; private set; }

    public int End { get; private set; }

    public int Available => End - Start;

    public ReadOnlySpan<byte> Unread => array.AsSpan(Start, Available);

    /// <summary>True if no pending write uses the buffer, so that its content may be moved.</summary>
    public bool IsExclusive => Volatile.Read(ref references) == 1;

    public Memory<byte> Slice(int start, int length) => array.AsMemory(start, length);

    public Memory<byte> FreeSpace => array.AsMemory(End, Capacity - End);

    public void Received(int count) => End += count;

    public void Consume(int count) => Start += count;

    public void Compact()
    {
        Unread.CopyTo(array);
        End = Available;
        Start = 0;
    }

    public void TakeUnreadOf(ReceiveBuffer other)
    {
        other.Unread.CopyTo(array.AsSpan(End));
        End += other.Available;
    }

    public void AddReference() => Interlocked.Increment(ref references);

    public void Release()
    {
        if (Interlocked.Decrement(ref references) == 0)
        {
            ArrayPool<byte>.Shared.Return(array);
            pool.Returned(Capacity);
        }
    }
}

/// <summary>Limits the total size of one connection's receive buffers.</summary>
internal sealed class ReceiveBufferPool(int standardBytes, long maxBytes, ExportMemory memory)
{
    private long rentedBytes;

    public int StandardBytes => standardBytes;

    public bool CanRent(int capacityBytes) => Interlocked.Read(ref rentedBytes) + capacityBytes <= maxBytes;

    /// <summary>Check <see cref="CanRent"/> first. Only the session's thread may rent.</summary>
    public ReceiveBuffer Rent(int capacityBytes)
    {
        memory.Take(AboveStandard(Interlocked.Add(ref rentedBytes, capacityBytes), capacityBytes));
        return new ReceiveBuffer(this, capacityBytes);
    }

    public void Returned(int capacityBytes) =>
        memory.Release(AboveStandard(Interlocked.Add(ref rentedBytes, -capacityBytes) + capacityBytes, capacityBytes));

    /// <summary>The part of a buffer that the export counts. The total includes the buffer.</summary>
    private long AboveStandard(long totalBytes, int capacityBytes) => Math.Clamp(totalBytes - standardBytes, 0, capacityBytes);
}
