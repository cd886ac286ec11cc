using System.Buffers;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Volumes;

/// <summary>A journal in tmpfs. One that is not whole counts as missing, also if a kill has torn its last write.</summary>
internal sealed class JournalFile(string directory, string name = "lineage.journal") : IJournalStore, IDisposable
{
    private readonly string path = Path.Combine(directory, name);
    private readonly string nextPath = Path.Combine(directory, name + ".next");
    private readonly JournalFormat format = new();
    private SafeFileHandle? file;

    public IReadOnlyList<BlockRange>? Read(JournalOwner owner)
    {
        try
        {
            return Paths.Exists(path) ? JournalFormat.Parse(owner, File.ReadAllBytes(path)) : null;
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return null;
        }
    }

    public void Replace(JournalOwner owner, ReadOnlySpan<BlockRange> ranges)
    {
        int lengthBytes = JournalFormat.LengthOf(ranges.Length);
        using IMemoryOwner<byte> buffer = MemoryPool<byte>.Shared.Rent(lengthBytes);
        Span<byte> content = buffer.Memory.Span[..lengthBytes];
        format.Begin(owner, ranges, content);
        try
        {
            Dispose();
            file = File.OpenHandle(nextPath, FileMode.Create, FileAccess.Write, FileShare.ReadWrite);
            RandomAccess.Write(file, content, 0);
            File.Move(nextPath, path, overwrite: true);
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

        Span<byte> content = stackalloc byte[JournalFormat.AppendBytes];
        long offsetBytes = format.Append(range, content);
        try
        {
            RandomAccess.Write(file, content, offsetBytes);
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
}
