using Colo.Blocks;
using Colo.Qcow2;

namespace Colo.Fuzz.Targets;

/// <summary>An image file in memory with a maximum length, whatever size the image claims.</summary>
internal sealed class MemoryImageFile : IImageFile
{
    private const int MaxBytes = 16 << 20;

    private byte[] content;
    private int length;

    public MemoryImageFile(byte[] content, bool readOnly)
    {
        this.content = (byte[])content.Clone();
        length = content.Length;
        IsReadOnly = readOnly;
    }

    public string Path => "fuzz.qcow2";

    public bool IsReadOnly { get; }

    public long LengthBytes => length;

    public BlockStatus Read(long offsetBytes, Span<byte> destination)
    {
        RequireSane(offsetBytes);
        int available = (int)Math.Clamp(length - offsetBytes, 0, destination.Length);
        if (available > 0)
        {
            content.AsSpan((int)offsetBytes, available).CopyTo(destination);
        }

        destination[available..].Clear();
        return BlockStatus.Ok;
    }

    public BlockStatus Write(long offsetBytes, ReadOnlySpan<byte> source)
    {
        RequireSane(offsetBytes);
        if (IsReadOnly)
        {
            throw new FuzzFailureException("a file opened read-only is written");
        }

        if (offsetBytes > MaxBytes - source.Length)
        {
            return BlockStatus.NoSpace;
        }

        Grow((int)offsetBytes + source.Length);
        source.CopyTo(content.AsSpan((int)offsetBytes));
        return BlockStatus.Ok;
    }

    public BlockStatus SetLength(long lengthBytes)
    {
        RequireSane(lengthBytes);
        if (lengthBytes > MaxBytes)
        {
            return BlockStatus.NoSpace;
        }

        Grow((int)lengthBytes);
        content.AsSpan((int)lengthBytes).Clear();
        length = (int)lengthBytes;
        return BlockStatus.Ok;
    }

    public BlockStatus Flush() => BlockStatus.Ok;

    public void Dispose()
    {
        // The content stays, for the target to check.
    }

    public byte[] Snapshot() => content[..length];

    private void Grow(int wanted)
    {
        if (wanted > content.Length)
        {
            Array.Resize(ref content, Math.Max(wanted, Math.Min(MaxBytes, content.Length * 2)));
        }

        length = Math.Max(length, wanted);
    }

    private static void RequireSane(long offsetBytes)
    {
        if (offsetBytes < 0)
        {
            throw new FuzzFailureException($"the file is asked for offset {offsetBytes}");
        }
    }
}
