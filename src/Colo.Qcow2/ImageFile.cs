using Colo.Blocks;
using Colo.Linux;
using Microsoft.Win32.SafeHandles;

namespace Colo.Qcow2;

/// <summary>
/// The file that holds an image. Completed writes are in the page cache, so they survive this process. They survive a loss of power after
/// <see cref="Flush"/>. Calls may overlap, from any thread. After disposal they return <see cref="BlockStatus.Shutdown"/>.
/// </summary>
public interface IImageFile : IDisposable
{
    string Path { get; }

    bool IsReadOnly { get; }

    long LengthBytes { get; }

    /// <summary>Bytes past the end of the file read as zeroes.</summary>
    BlockStatus Read(long offsetBytes, Span<byte> destination);

    BlockStatus Write(long offsetBytes, ReadOnlySpan<byte> source);

    /// <summary>Truncates the file, or extends it by a hole.</summary>
    BlockStatus SetLength(long lengthBytes);

    BlockStatus Flush();
}

public sealed class ImageFile : IImageFile
{
    private const int Enospc = 28;
    private const int Efbig = 27;
    private const int Edquot = 122;
    private const long NoWrites = -1;

    private readonly SafeFileHandle handle;
    private readonly DiskCache cache;
    private readonly FlushNote? note;
    private readonly Lock flushing = new();
    private BlockStatus flushFailure = BlockStatus.Ok;

    /// <summary><see cref="DiskCache.FailedFlushes"/> at the first write since the last flush began.</summary>
    private long failedFlushesAtWrite = NoWrites;

    private ImageFile(string path, SafeFileHandle handle, bool isReadOnly, FlushNote? note) =>
        (Path, this.handle, IsReadOnly, this.note, cache) = (path, handle, isReadOnly, note, DiskCache.Of(path));

    public string Path { get; }

    public bool IsReadOnly { get; }

    public long LengthBytes => RandomAccess.GetLength(handle);

    public static ImageFile Open(string path, bool readOnly = false, FlushNote? note = null)
    {
        FileAccess access = readOnly ? FileAccess.Read : FileAccess.ReadWrite;
        return new(path, File.OpenHandle(path, FileMode.Open, access, FileShare.ReadWrite | FileShare.Delete), readOnly, note);
    }

    public static ImageFile Create(string path, FlushNote? note = null) => new(path, PrivateFile.Create(path), isReadOnly: false, note);

    public BlockStatus Read(long offsetBytes, Span<byte> destination)
    {
        try
        {
            while (destination.Length > 0)
            {
                int count = RandomAccess.Read(handle, destination, offsetBytes);
                if (count == 0)
                {
                    destination.Clear();
                    break;
                }

                destination = destination[count..];
                offsetBytes += count;
            }

            return BlockStatus.Ok;
        }
        catch (Exception e) when (IsFailure(e))
        {
            return StatusOf(e);
        }
    }

    public BlockStatus Write(long offsetBytes, ReadOnlySpan<byte> source)
    {
        try
        {
            // A flush may begin while the write runs.
            NoteWrite();
            RandomAccess.Write(handle, source, offsetBytes);
            NoteWrite();
            return BlockStatus.Ok;
        }
        catch (Exception e) when (IsFailure(e))
        {
            return StatusOf(e);
        }
    }

    public BlockStatus SetLength(long lengthBytes)
    {
        try
        {
            RandomAccess.SetLength(handle, lengthBytes);
            return BlockStatus.Ok;
        }
        catch (Exception e) when (IsFailure(e))
        {
            return StatusOf(e);
        }
    }

    /// <summary>A failure is permanent, because Linux reports lost pages only once. The note tells the next process.</summary>
    public BlockStatus Flush()
    {
        // Otherwise this call could succeed while another one has got the error and has not stored it yet.
        using Lock.Scope alone = flushing.EnterScope();
        FlushNote.Flush? noted = handle.IsClosed ? null : note?.Begin();
        try
        {
            long atWrite = Interlocked.Exchange(ref failedFlushesAtWrite, NoWrites);
            FileSync.Flush(handle, Path);
            if (atWrite != NoWrites)
            {
                cache.RequireNoFailureSince(atWrite, Path);
            }
        }
        catch (Exception e) when (IsFailure(e))
        {
            flushFailure = StatusOf(e);
        }

        noted?.End(hasLost: flushFailure is not (BlockStatus.Ok or BlockStatus.Shutdown));
        return flushFailure;
    }

    public void Dispose() => handle.Dispose();

    private void NoteWrite() => Interlocked.CompareExchange(ref failedFlushesAtWrite, cache.FailedFlushes, NoWrites);

    private static bool IsFailure(Exception e) => e is IOException or ObjectDisposedException or UnauthorizedAccessException;

    private static BlockStatus StatusOf(Exception e) => e switch
    {
        ObjectDisposedException => BlockStatus.Shutdown,
        UnauthorizedAccessException => BlockStatus.NotPermitted,
        _ => e.HResult is Enospc or Efbig or Edquot ? BlockStatus.NoSpace : BlockStatus.IoError,
    };
}
