using System.Runtime.InteropServices;
using Colo.Blocks;

namespace Colo.Linux;

/// <summary>
/// O_DIRECT transfers. Unaligned ones use a bounce buffer, and partial blocks use read-modify-write. A writer must hold the lock on all
/// blocks that it touches.
/// </summary>
internal sealed class DirectTransfer(FileDescriptor descriptor, int offsetAlignment, int memoryAlignment)
{
    public BlockStatus Read(long offsetBytes, Span<byte> destination, BounceBuffer bounce)
    {
        if (IsAligned(offsetBytes, destination))
        {
            return descriptor.Read(offsetBytes, destination);
        }

        while (!destination.IsEmpty)
        {
            Window window = WindowAt(offsetBytes, destination.Length);
            Span<byte> blocks = bounce.Span[..window.LengthBytes];
            BlockStatus status = descriptor.Read(window.Start, blocks);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            blocks.Slice(window.Skip, window.Use).CopyTo(destination);
            destination = destination[window.Use..];
            offsetBytes += window.Use;
        }

        return BlockStatus.Ok;
    }

    public BlockStatus Write(long offsetBytes, ReadOnlySpan<byte> source, BounceBuffer bounce)
    {
        if (IsAligned(offsetBytes, source))
        {
            return descriptor.Write(offsetBytes, source);
        }

        while (!source.IsEmpty)
        {
            Window window = WindowAt(offsetBytes, source.Length);
            Span<byte> blocks = bounce.Span[..window.LengthBytes];
            BlockStatus status = ReadPartialBlocks(window, blocks);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            source[..window.Use].CopyTo(blocks[window.Skip..]);
            status = descriptor.Write(window.Start, blocks);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            source = source[window.Use..];
            offsetBytes += window.Use;
        }

        return BlockStatus.Ok;
    }

    private BlockStatus ReadPartialBlocks(Window window, Span<byte> blocks)
    {
        BlockStatus status = BlockStatus.Ok;
        int lastBlock = window.LengthBytes - offsetAlignment;
        bool tailIsPartial = window.Skip + window.Use < window.LengthBytes;
        if (window.Skip > 0 || (tailIsPartial && lastBlock == 0))
        {
            status = descriptor.Read(window.Start, blocks[..offsetAlignment]);
        }

        if (status == BlockStatus.Ok && tailIsPartial && lastBlock > 0)
        {
            status = descriptor.Read(window.Start + lastBlock, blocks[lastBlock..]);
        }

        return status;
    }

    private Window WindowAt(long offsetBytes, int lengthBytes)
    {
        int skip = (int)(offsetBytes & (offsetAlignment - 1));
        int use = Math.Min(lengthBytes, BounceBuffer.LengthBytes - skip);
        int whole = (skip + use + offsetAlignment - 1) & -offsetAlignment;
        return new Window(offsetBytes - skip, whole, skip, use);
    }

    public unsafe bool IsAligned(long offsetBytes, ReadOnlySpan<byte> memory)
    {
        fixed (byte* start = memory)
        {
            return ((offsetBytes | (long)memory.Length) & (offsetAlignment - 1)) == 0 && ((long)start & (memoryAlignment - 1)) == 0;
        }
    }

    /// <summary>An aligned range. The request covers Use bytes at offset Skip.</summary>
    private readonly record struct Window(long Start, int LengthBytes, int Skip, int Use);
}

/// <summary>A worker's buffer for unaligned O_DIRECT transfers. Allocated on first use.</summary>
internal sealed unsafe class BounceBuffer : IDisposable
{
    public const int LengthBytes = 1 << 20;

    /// <summary>One page, which is a multiple of all common logical block sizes.</summary>
    private const int AlignmentBytes = 4096;

    /// <summary>Shared zeroes to write from. They are never freed or written.</summary>
    private static readonly byte* SharedZeroes = AllocateZeroes();

    private byte* memory;

    public static ReadOnlySpan<byte> Zeroes => new(SharedZeroes, LengthBytes);

    public Span<byte> Span
    {
        get
        {
            if (memory is null)
            {
                memory = (byte*)NativeMemory.AlignedAlloc(LengthBytes, AlignmentBytes);
            }

            return new Span<byte>(memory, LengthBytes);
        }
    }

    public void Dispose()
    {
        NativeMemory.AlignedFree(memory);
        memory = null;
    }

    private static byte* AllocateZeroes()
    {
        byte* zeroes = (byte*)NativeMemory.AlignedAlloc(LengthBytes, AlignmentBytes);
        NativeMemory.Clear(zeroes, LengthBytes);
        return zeroes;
    }
}
