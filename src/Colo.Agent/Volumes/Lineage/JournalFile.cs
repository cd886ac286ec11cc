using System.Buffers;
using System.Buffers.Binary;
using System.Security.Cryptography;
using System.Text;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Volumes;

/// <summary>
/// A primary's journal, in tmpfs. The file begins with the SHA-256 of its format and its owner. Each range follows as its offset and its
/// length, in 8 little-endian bytes each.
/// </summary>
/// <remarks>No range crosses a page, so a kill cannot tear one.</remarks>
internal sealed class JournalFile(string directory) : IJournalStore, IDisposable
{
    private const string Name = "lineage.journal";
    private const int Version = 1;
    private const int HeaderBytes = SHA256.HashSizeInBytes;
    private const int RangeBytes = 16;

    private readonly string path = Path.Combine(directory, Name);
    private readonly string nextPath = Path.Combine(directory, Name + ".next");
    private SafeFileHandle? file;
    private long lengthBytes;

    public IReadOnlyList<BlockRange>? Read(JournalOwner owner)
    {
        try
        {
            byte[] content = Paths.Exists(path) ? File.ReadAllBytes(path) : [];
            return content.AsSpan().StartsWith(HeaderOf(owner)) && content.Length % RangeBytes == 0
                ? [.. content.Skip(HeaderBytes).Chunk(RangeBytes).Select(Parse)]
                : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or ArgumentOutOfRangeException)
        {
            return null;
        }
    }

    public void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges)
    {
        using IMemoryOwner<byte> buffer = MemoryPool<byte>.Shared.Rent(HeaderBytes + (ranges.Length * RangeBytes));
        Span<byte> content = buffer.Memory.Span[..(HeaderBytes + (ranges.Length * RangeBytes))];
        HeaderOf(owner).CopyTo(content);
        for (int i = 0; i < ranges.Length; i++)
        {
            Format(ranges[i], content[(HeaderBytes + (i * RangeBytes))..]);
        }

        try
        {
            Dispose();
            file = File.OpenHandle(nextPath, FileMode.Create, FileAccess.Write, FileShare.ReadWrite);
            RandomAccess.Write(file, content, 0);
            File.Move(nextPath, path, overwrite: true);
            lengthBytes = content.Length;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            Delete();
        }
    }

    public void Append(BlockRange range)
    {
        if (file is null)
        {
            return;
        }

        Span<byte> content = stackalloc byte[RangeBytes];
        Format(range, content);
        try
        {
            RandomAccess.Write(file, content, lengthBytes);
            lengthBytes += RangeBytes;
        }
        catch (IOException)
        {
            Delete();
        }
    }

    /// <summary>A journal that stayed would lack the next writes. So a failure here is an internal error, and stops the copy.</summary>
    public void Delete()
    {
        Dispose();
        foreach (string existing in new[] { path, nextPath }.Where(Paths.Exists))
        {
            File.Delete(existing);
        }
    }

    public void Dispose()
    {
        file?.Dispose();
        file = null;
    }

    private static byte[] HeaderOf(JournalOwner owner) =>
        SHA256.HashData(Encoding.UTF8.GetBytes($"{Name} {Version} {owner.Generation} {owner.Life}"));

    private static BlockRange Parse(byte[] content) =>
        new(BinaryPrimitives.ReadInt64LittleEndian(content), BinaryPrimitives.ReadInt64LittleEndian(content.AsSpan(sizeof(long))));

    private static void Format(BlockRange range, Span<byte> destination)
    {
        BinaryPrimitives.WriteInt64LittleEndian(destination, range.Offset);
        BinaryPrimitives.WriteInt64LittleEndian(destination[sizeof(long)..], range.Length);
    }
}
