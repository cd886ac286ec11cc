using Colo.Blocks;

namespace Colo.Testing;

/// <summary>Calls that throw if they fail, for the setup of tests.</summary>
public static class ThrowingExtensions
{
    public static PooledBuffer Rent(this BufferPool pool, int lengthBytes) =>
        pool.TryRent(lengthBytes) ?? throw new BufferPoolExhaustedException($"no buffer of {lengthBytes} bytes is free");

    public static async Task ReadExactlyAsync(this IBlockDevice device, long offsetBytes, Memory<byte> destination) =>
        ThrowIfFailed(await device.ReadAsync(offsetBytes, destination), "read", new(offsetBytes, destination.Length));

    public static async Task WriteExactlyAsync(
        this IBlockDevice device, long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        ThrowIfFailed(await device.WriteAsync(offsetBytes, source, flags), "write", new(offsetBytes, source.Length));

    public static async Task FlushOrThrowAsync(this IBlockDevice device) =>
        ThrowIfFailed(await device.FlushAsync(), "flush", new(0, device.LengthBytes));

    private static void ThrowIfFailed(BlockStatus status, string request, BlockRange range)
    {
        if (status != BlockStatus.Ok)
        {
            throw new BlockIoException(status, request, range);
        }
    }
}
