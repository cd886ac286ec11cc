using System.Runtime.CompilerServices;

namespace Colo.Blocks;

/// <summary>
/// Limits the buffers that one user holds of a <see cref="BufferPool"/>. Otherwise the requests of one slow disk could empty the pool.
/// </summary>
public sealed class BufferShare(BufferPool pool)
{
    /// <summary>Enough to keep a disk busy. With buffers of 1 MiB, it is a sixteenth of <see cref="BufferPool.Shared"/>.</summary>
    public const int MaxBuffers = 32;

    private readonly SemaphoreSlim free = new(MaxBuffers);

    /// <summary>Waits at the limit. Allocates only if it waits.</summary>
    [AsyncMethodBuilder(typeof(PoolingAsyncValueTaskMethodBuilder<>))]
    public async ValueTask<PooledBuffer> RentAsync(int lengthBytes)
    {
        await free.WaitAsync();
        PooledBuffer buffer = await pool.RentAsync(lengthBytes);
        buffer.Share = free;
        return buffer;
    }
}
