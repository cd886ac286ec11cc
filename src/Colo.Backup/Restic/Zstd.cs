using System.Buffers;
using System.IO.Compression;
using Colo.Blocks;

namespace Colo.Backup.Restic;

/// <summary>Compresses one blob or document at a time into a zstd frame.</summary>
internal sealed class Zstd : IDisposable
{
    private readonly ZstandardEncoder encoder = new(Repository.CompressionLevel);

    public static int MaxLengthFor(int plainBytes) => checked((int)ZstandardEncoder.GetMaxCompressedLength(plainBytes));

    public static ReadOnlySpan<byte> Compress(ReadOnlySpan<byte> plain)
    {
        using Zstd zstd = new();
        byte[] frame = new byte[MaxLengthFor(plain.Length)];
        return frame.AsSpan(0, zstd.Compress(plain, frame));
    }

    /// <exception cref="InvalidDataException">The frame is damaged, or may hold more than <paramref name="maxBytes"/>.</exception>
    public static ReadOnlySpan<byte> Decompress(ReadOnlySpan<byte> frame, int maxBytes) =>
        ZstandardDecoder.TryGetMaxDecompressedLength(frame, out long bound) && bound <= maxBytes
        && new byte[bound] is var plain && ZstandardDecoder.TryDecompress(frame, plain, out int length)
            ? plain.AsSpan(0, length)
            : throw new InvalidDataException($"it is no zstd frame of at most {maxBytes} bytes");

    /// <returns>The length of the frame.</returns>
    public int Compress(ReadOnlySpan<byte> plain, Span<byte> frame)
    {
        encoder.Reset();
        OperationStatus status = encoder.Compress(plain, frame, out _, out int length, isFinalBlock: true);
        Invariant.Assert(status == OperationStatus.Done, "a frame has room for its whole blob");
        return length;
    }

    public void Dispose() => encoder.Dispose();
}
