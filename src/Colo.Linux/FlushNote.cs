using System.Diagnostics;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>
/// A file that exists while a flush hangs, and after one that failed. If written data is lost, Linux reports it once,
/// to the flush that is waiting. If that process is dead by then, the next one learns of the possible loss from this file. It must be on
/// a tmpfs, because a disk that hangs could not store it. A second file is empty during every flush, because a disk can fail at once.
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
    private readonly List<Flush> running = [];

    /// <summary>Checks the running flushes. It outlives them, because a timer for each flush would wake another thread.</summary>
    private Timer? watch;

    /// <summary>Stays open while <see cref="watch"/> runs.</summary>
    private FileDescriptor? runningFile;
    private bool isSlow;
    private bool hasLost;

    public string Path => path;

    /// <summary>The file is empty if a flush was only slow.</summary>
    public bool HasFailed => new FileInfo(path) is { Exists: true, Length: > 0 };

    /// <summary>A former process died in a fast flush, and no writeback has failed. The disk's cache may have failed unnoticed.</summary>
    public bool WasInterrupted => File.Exists(interruptedPath);

    /// <summary>
    /// Call this before the disk is opened. If a former process died in a fast flush, its note stays only if the file system reports a
    /// failed writeback. Otherwise every crash under load would count as a loss. The note of a slow flush always stays.
    /// </summary>
    public void CheckInterruptedFlush(string disk)
    {
        if (new FileInfo(runningPath) is { Exists: true, Length: 0 } && !HasFailed)
        {
            bool wasSlow = File.Exists(path);

            // The check consumes the error, so the note comes first.
            File.Move(runningPath, path, overwrite: true);
            if (WritebackErrors.ExistOn(disk))
            {
                WriteFailure();
            }
            else if (!wasSlow)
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
            hasLost = true;
            WriteFailure();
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
                WriteFailure();
                throw new IOException("the disk failed to write its cached data. It must be opened again");
            }

            disk.PunchLostBlocks();
            File.Delete(runningPath);
            File.Delete(path);
        }
    }

    public Flush Begin()
    {
        Flush flush = new(this);
        lock (gate)
        {
            running.Add(flush);
            watch ??= new(_ => CheckRunning(), null, SlowThreshold, Timeout.InfiniteTimeSpan);
            if (running.Count == 1)
            {
                MarkRunning();
            }
        }

        return flush;
    }

    private void End(Flush flush, bool hasLost)
    {
        if (hasLost)
        {
            SetFailed();
        }

        lock (gate)
        {
            running.Remove(flush);
            NoteIfSlow();
            if (running.Count == 0)
            {
                _ = runningFile?.SetLength(1);
            }
        }
    }

    private void CheckRunning()
    {
        lock (gate)
        {
            TimeSpan next = running.Select(flush => SlowThreshold - flush.Age).FirstOrDefault(left => left > TimeSpan.Zero, SlowThreshold);
            NoteIfSlow();
            if (running.Count > 0)
            {
                watch!.Change(next, Timeout.InfiniteTimeSpan);
                return;
            }

            watch!.Dispose();
            runningFile?.Dispose();
            (watch, runningFile) = (null, null);
        }
    }

    private void NoteIfSlow()
    {
        bool wasSlow = isSlow;
        isSlow = running.Count > 0 && running[0].Age >= SlowThreshold;
        if (isSlow && !wasSlow)
        {
            Open(path).Dispose();
        }
        else if (wasSlow && !isSlow && !hasLost)
        {
            _ = Libc.Unlink(path);
        }
    }

    /// <summary>Creating and deleting the file for each flush would add a tenth to the time of a commit.</summary>
    private void MarkRunning()
    {
        if (runningFile is not { IsInvalid: false } || runningFile.IsDeletedOrShorterThan(0))
        {
            runningFile?.Dispose();
            runningFile = Open(runningPath);
        }

        _ = runningFile.SetLength(0);
    }

    private void WriteFailure()
    {
        // A hole needs no space in the tmpfs.
        using FileDescriptor file = Open(path);
        _ = file.SetLength(1);
    }

    /// <summary>The descriptor is invalid if the tmpfs is missing or full. Calls on it then have no effect.</summary>
    private static FileDescriptor Open(string file) =>
        new(Libc.Open(file, Constants.O_RDWR | Constants.O_CREAT | Constants.O_CLOEXEC, PrivateFile.Mode));

    public sealed class Flush
    {
        private readonly FlushNote note;
        private readonly long began = Stopwatch.GetTimestamp();

        internal Flush(FlushNote note) => this.note = note;

        internal TimeSpan Age => Stopwatch.GetElapsedTime(began);

        /// <param name="hasLost">Data was lost, and stays lost until the disk is reopened.</param>
        public void End(bool hasLost) => note.End(this, hasLost);
    }
}
