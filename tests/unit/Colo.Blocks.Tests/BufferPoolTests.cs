using System.Runtime.InteropServices;
using Colo.Testing;

namespace Colo.Blocks.Tests;

public sealed class BufferPoolTests
{
    [Theory]
    [InlineData(0)]
    [InlineData(1)]
    [InlineData(4096)]
    [InlineData(4097)]
    [InlineData(1 << 20)]
    [InlineData((32 << 20) + 5)]
    [InlineData(BufferPool.MaxBufferBytes)]
    public void A_buffer_has_exactly_the_requested_length_and_is_aligned_and_pinned(int length)
    {
        BufferPool pool = new(256 << 20);
        using PooledBuffer buffer = pool.Rent(length);
        buffer.Memory.Length.ShouldBe(length);
        if (length > 0)
        {
            AddressOf(buffer).ShouldBe(AddressOf(buffer) & ~4095L);
            long before = AddressOf(buffer);
            GC.Collect(2, GCCollectionMode.Forced, blocking: true, compacting: true);
            AddressOf(buffer).ShouldBe(before);
        }
    }

    [Fact]
    public void A_returned_buffer_is_reused_without_allocation()
    {
        BufferPool pool = new(1 << 20);
        pool.Rent(8192).Dispose();
        long before = GC.GetAllocatedBytesForCurrentThread();
        for (int i = 0; i < 1000; i++)
        {
            pool.Rent(5000 + i).Dispose();
        }

        (GC.GetAllocatedBytesForCurrentThread() - before).ShouldBe(0);
    }

    [Fact]
    public void The_limit_covers_rented_and_idle_buffers()
    {
        BufferPool pool = new(64 << 10);
        List<PooledBuffer> rented = [];
        while (pool.TryRent(4096) is { } buffer)
        {
            rented.Add(buffer);
        }

        rented.Count.ShouldBe(8);
        Should.Throw<BufferPoolExhaustedException>(() => pool.Rent(1));
        rented.ForEach(b => b.Dispose());
        pool.RentedBytes.ShouldBe(0);

        // Idle small buffers make room for a large one.
        using PooledBuffer large = pool.Rent(32 << 10);
        pool.HeldBytes.ShouldBeLessThanOrEqualTo(pool.LimitBytes);
    }

    [Fact]
    public async Task Waiters_are_served_in_order_when_buffers_are_returned()
    {
        BufferPool pool = new(16 << 10);
        PooledBuffer first = pool.Rent(4096);
        PooledBuffer second = pool.Rent(4096);
        Task<PooledBuffer> large = pool.RentAsync(8192).AsTask();
        Task<PooledBuffer> small = pool.RentAsync(4096).AsTask();
        first.Dispose();
        large.IsCompleted.ShouldBeFalse();
        small.IsCompleted.ShouldBeFalse("the small one must not overtake");
        second.Dispose();
        PooledBuffer served = await large;
        small.IsCompleted.ShouldBeFalse();
        served.Dispose();
        (await small).Dispose();
        pool.RentedBytes.ShouldBe(0);
    }

    [Fact]
    public async Task A_cancelled_wait_does_not_take_a_buffer()
    {
        BufferPool pool = new(8 << 10);
        PooledBuffer only = pool.Rent(4096);
        using CancellationTokenSource cancel = new();
        Task<PooledBuffer> cancelled = pool.RentAsync(4096, cancel.Token).AsTask();
        Task<PooledBuffer> patient = pool.RentAsync(4096).AsTask();
        await cancel.CancelAsync();
        await Should.ThrowAsync<OperationCanceledException>(() => cancelled);
        only.Dispose();
        (await patient).Dispose();
        pool.RentedBytes.ShouldBe(0);
    }

    [Fact]
    public void A_buffer_larger_than_the_pool_is_rejected_immediately()
    {
        BufferPool pool = new(64 << 10);
        Should.Throw<BufferPoolExhaustedException>(() => pool.RentAsync(64 << 10).AsTask());
    }

    [Fact]
    public void A_disposed_buffer_cannot_be_used_or_disposed_again()
    {
        BufferPool pool = new(64 << 10);
        PooledBuffer buffer = pool.Rent(100);
        buffer.Dispose();
        Should.Throw<InvalidOperationException>(buffer.Dispose);
        Should.Throw<ObjectDisposedException>(() => buffer.Memory.Length);
    }

    private static long AddressOf(PooledBuffer buffer)
    {
        MemoryMarshal.TryGetArray((ReadOnlyMemory<byte>)buffer.Memory, out ArraySegment<byte> segment).ShouldBeTrue();
        return Marshal.UnsafeAddrOfPinnedArrayElement(segment.Array!, segment.Offset);
    }
}
