using Colo.Linux.Native;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>
/// A file that exists while a flush hangs, and after one that failed. If written data is lost, Linux reports it once,
/// to the flush that is waiting. If that process is dead by then, the next one learns of the possible loss from this file. It must be on
/// a tmpfs, because a disk that hangs could not store it. A second file exists during every flush, because a disk can also fail at once.
/// </summary>
/// <param name="path">If its directory is missing, no file is written.</param>
public sealed class FlushNote(string path)
{
    /// <summary>
    /// A healthy disk under load needs seconds, and its copy must not rank with one that lost power. Linux resets a silent disk after 30.
    /// </summary>
    private static readonly TimeSpan SlowThreshold = TimeSpan.FromSeconds(10);

    private readonly Lock gate = new();
    private readonly string runningPath = path + ".running";
    private readonly string interruptedPath = path + ".interrupted";
    private int slow;
    private int running;

    public string Path => path;

    /// <summary>The file is empty if a flush was only slow.</summary>
    public bool HasFailed => new FileInfo(path) is { Exists: true, Length: > 0 };

    /// <summary>A former process died in a fast flush, and no writeback has failed. The disk's cache may have failed unnoticed.</summary>
    public bool WasInterrupted => File.Exists(interruptedPath);

    /// <summary>
    /// Call this before the disk is opened. If a former process died in a fast flush, its note stays only if the file system reports a
    /// failed writeback. Otherwise every crash under load would count as a loss.
    /// </summary>
    public void CheckInterruptedFlush(string disk)
    {
        if (File.Exists(runningPath) && !File.Exists(path))
        {
            // The check consumes the error, so the note comes first.
            File.Move(runningPath, path);
            if (!WritebackErrors.ExistOn(disk))
            {
                File.Move(path, interruptedPath, overwrite: true);
            }
        }
    }

    /// <summary>
    /// Flushes what a former process has left in the page cache, and notes a failure. Ignores a missing disk. If the note exists already,
    /// the open does this.
    /// </summary>
    /// <param name="evicts">The next read then shows what is really on the disk.</param>
    /// <returns>True if the file was flushed.</returns>
    public bool FlushFormerWrites(string disk, bool evicts)
    {
        using FileDescriptor file = new(Libc.Open(disk, Constants.O_RDONLY | Constants.O_NONBLOCK | Constants.O_CLOEXEC, 0));
        if (file.IsInvalid || File.Exists(path))
        {
            return false;
        }

        // The flush consumes an error, so the markers cover it too.
        Flush flush = Begin();
        bool isFlushed = file.SyncAll() == Blocks.BlockStatus.Ok;
        flush.End(hasLost: !isFlushed);
        if (evicts)
        {
            file.DropCache();
        }

        return isFlushed;
    }

    public void ForgetInterruptedFlush()
    {
        if (File.Exists(interruptedPath))
        {
            File.Delete(interruptedPath);
        }
    }

    /// <summary>Call this after the file that it describes was deleted or replaced.</summary>
    public void Delete()
    {
        foreach (string file in new[] { path, runningPath, interruptedPath }.Where(File.Exists))
        {
            File.Delete(file);
        }
    }

    /// <summary>Notes a loss of written data. The note stays until the next open.</summary>
    public void SetFailed()
    {
        lock (gate)
        {
            Count(path, ref slow, 1, hasFailed: true);
        }
    }

    /// <summary>
    /// If a former process left the file, drops the disk's page cache and deletes the file. Pages whose writeback failed look clean. A
    /// resync would copy them, although no flush ever writes them to this disk.
    /// </summary>
    internal void Recover(FileDescriptor disk)
    {
        if (File.Exists(path))
        {
            // Linux drops only clean pages, and a page whose writeback failed may have been written to again.
            bool hasNewLoss = disk.SyncAll() != Blocks.BlockStatus.Ok && !HasFailed;
            disk.DropCache();
            if (hasNewLoss)
            {
                // This sync has consumed the error. The next open learns of it from the file.
                Count(path, ref slow, 0, hasFailed: true);
                throw new IOException("the disk failed to write its cached data. It must be opened again");
            }

            disk.PunchLostBlocks();
            File.Delete(runningPath);
            File.Delete(path);
        }
    }

    public Flush Begin()
    {
        lock (gate)
        {
            Count(runningPath, ref running, 1);
        }

        return new(this);
    }

    /// <summary>The file exists while the count is above zero.</summary>
    private static void Count(string file, ref int count, int by, bool hasFailed = false)
    {
        int before = count;
        count += by;
        try
        {
            if (hasFailed || (before == 0 && count > 0))
            {
                using SafeFileHandle handle = File.OpenHandle(file, FileMode.Create, FileAccess.Write, FileShare.ReadWrite);
                if (hasFailed)
                {
                    // A hole needs no space in the tmpfs.
                    RandomAccess.SetLength(handle, 1);
                }
            }
            else if (before > 0 && count == 0)
            {
                File.Delete(file);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The tmpfs may be missing or full.
        }
    }

    public sealed class Flush
    {
        private readonly FlushNote note;
        private readonly Timer late;
        private bool isNoted;
        private bool hasEnded;

        internal Flush(FlushNote note)
        {
            this.note = note;
            late = new Timer(_ => Note(), null, SlowThreshold, Timeout.InfiniteTimeSpan);
        }

        /// <param name="hasLost">Data was lost, and stays lost until the disk is reopened.</param>
        public void End(bool hasLost)
        {
            late.Dispose();
            lock (note.gate)
            {
                hasEnded = true;
                if (hasLost)
                {
                    Count(note.Path, ref note.slow, 1, hasFailed: true);
                }
                else if (isNoted)
                {
                    Count(note.Path, ref note.slow, -1);
                }

                Count(note.runningPath, ref note.running, -1);
            }
        }

        private void Note()
        {
            lock (note.gate)
            {
                if (!hasEnded && !isNoted)
                {
                    isNoted = true;
                    Count(note.Path, ref note.slow, 1);
                }
            }
        }
    }
}
