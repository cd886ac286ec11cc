using System.Buffers;

namespace Colo.Nbd.Transmission;

/// <summary>
/// Where a session receives: its current buffer, and when the next one is taken. A whole request always comes to lie in one piece, so
/// that its payload can go to the device where it lies. The session's thread alone moves it.
/// </summary>
internal sealed class ReceiveWindow
{
    /// <summary>Of a payload larger than this the rest is received exactly, so that nothing behind it has to be moved.</summary>
    private const int ExactReceiveBytes = 64 << 10;

    private readonly ReceiveBufferPool buffers;
    private int receiveLimit;
    private int bufferWanted;

    public ReceiveWindow(int standardBytes, long maxBytes)
    {
        buffers = new ReceiveBufferPool(standardBytes, maxBytes);
        Buffer = buffers.Rent(standardBytes);
        receiveLimit = Buffer.Capacity;
    }

    /// <summary>What has been received and is not consumed lies in this one.</summary>
    public ReceiveBuffer Buffer { get; private set; }

    /// <summary>Never empty after <see cref="TryMakeRoom"/> said yes.</summary>
    public Memory<byte> Space => Buffer.FreeSpace[..Math.Min(receiveLimit, Buffer.FreeSpace.Length)];

    /// <summary>Room was refused, and there still is none.</summary>
    public bool IsBlocked => bufferWanted > 0 && !CanGetBuffer();

    /// <summary>Makes room so that <paramref name="wholeBytes"/> can lie in one piece from the first unread byte on.</summary>
    /// <returns>False: the buffers are with the device; see <see cref="IsBlocked"/>.</returns>
    public bool TryMakeRoom(int wholeBytes)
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

    /// <summary>An exclusive buffer goes back as soon as the next is there, so it does not count; nor may it ever block itself.</summary>
    private bool CanGetBuffer() => Buffer.IsExclusive || buffers.HasRoomFor(bufferWanted);
}

/// <summary>
/// Bytes as they came off the wire. The session that fills it holds one reference, each request that still uses a slice of it
/// another; the last one to let go returns the array. Only the session moves its positions.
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

    /// <summary>Parsed so far.</summary>
    public int Start { get; private set; }

    /// <summary>Received so far.</summary>
    public int End { get; private set; }

    public int Available => End - Start;

    public ReadOnlySpan<byte> Unread => array.AsSpan(Start, Available);

    /// <summary>Nobody but the session uses it: its content may be moved.</summary>
    public bool IsExclusive => Volatile.Read(ref references) == 1;

    public Memory<byte> Slice(int start, int length) => array.AsMemory(start, length);

    public Memory<byte> FreeSpace => array.AsMemory(End, Capacity - End);

    public void Received(int count) => End += count;

    public void Consume(int count) => Start += count;

    /// <summary>Moves what is unread to the front. Only where <see cref="IsExclusive"/>.</summary>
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

/// <summary>Hands out one connection's receive buffers, within its bound.</summary>
internal sealed class ReceiveBufferPool(int standardBytes, long maxBytes)
{
    private long rentedBytes;

    public int StandardBytes => standardBytes;

    public bool HasRoomFor(int capacityBytes) => Interlocked.Read(ref rentedBytes) + capacityBytes <= maxBytes;

    /// <summary>Ask <see cref="HasRoomFor"/> first; only the session's thread rents.</summary>
    public ReceiveBuffer Rent(int capacityBytes)
    {
        Interlocked.Add(ref rentedBytes, capacityBytes);
        return new ReceiveBuffer(this, capacityBytes);
    }

    public void Returned(int capacityBytes) => Interlocked.Add(ref rentedBytes, -capacityBytes);
}
