using Colo.Blocks;

namespace Colo.Qcow2.Tests;

/// <summary>One change of a file: bytes that were written, or a new length.</summary>
public readonly record struct FileChange(long Offset, byte[]? Bytes, long Length)
{
    private const int SectorBytes = 512;

    /// <summary>Applies the change. If <paramref name="torn"/> is given, only some of its first sectors.</summary>
    public byte[] ApplyTo(byte[] content, Random? torn = null)
    {
        if (Bytes is null)
        {
            Array.Resize(ref content, (int)Length);
            return content;
        }

        long end = Offset + Length;
        if (torn is not null)
        {
            long kept = torn.NextInt64(0, (Length / SectorBytes) + 2);
            end = kept == 0 ? Offset : Math.Min(end, ((Offset / SectorBytes) + kept) * SectorBytes);
        }

        if (end > content.Length)
        {
            Array.Resize(ref content, (int)end);
        }

        Bytes.AsSpan(0, (int)(end - Offset)).CopyTo(content.AsSpan((int)Offset));
        return content;
    }
}

/// <summary>An image file in memory that records every change in order. A kill leaves the first changes up to any point.</summary>
public sealed class MemoryImageFile(byte[]? initial = null) : IImageFile
{
    private readonly Lock gate = new();
    private byte[] content = initial is null ? [] : [.. initial];

    public List<FileChange> Changes { get; } = [];

    public bool Records { get; init; } = true;

    public int Writes { get; private set; }

    public int Flushes { get; private set; }

    /// <summary>Decides the status of a call (name, offset) before it has an effect.</summary>
    public Func<string, long, BlockStatus>? Fault { get; set; }

    public string Path => "memory";

    public bool IsReadOnly { get; init; }

    public long LengthBytes => content.Length;

    public byte[] Snapshot()
    {
        lock (gate)
        {
            return [.. content];
        }
    }

    public BlockStatus Read(long offsetBytes, Span<byte> destination)
    {
        lock (gate)
        {
            int count = (int)Math.Clamp(content.Length - offsetBytes, 0, destination.Length);
            content.AsSpan((int)Math.Min(offsetBytes, content.Length), count).CopyTo(destination);
            destination[count..].Clear();
            return Fault?.Invoke("read", offsetBytes) ?? BlockStatus.Ok;
        }
    }

    public BlockStatus Write(long offsetBytes, ReadOnlySpan<byte> source)
    {
        Writes++;
        return Change("write", new(offsetBytes, source.ToArray(), source.Length));
    }

    public BlockStatus SetLength(long lengthBytes) => Change("length", new(0, null, lengthBytes));

    public BlockStatus Flush()
    {
        Flushes++;
        return Fault?.Invoke("flush", 0) ?? BlockStatus.Ok;
    }

    public void Dispose()
    {
        // The content stays, for the next image to open.
    }

    private BlockStatus Change(string name, FileChange change)
    {
        lock (gate)
        {
            BlockStatus status = Fault?.Invoke(name, change.Offset) ?? BlockStatus.Ok;
            if (status == BlockStatus.Ok)
            {
                content = change.ApplyTo(content);
                if (Records)
                {
                    Changes.Add(change);
                }
            }

            return status;
        }
    }
}
