namespace Colo.Linux;

/// <summary>
/// A file that exists while a flush takes longer than usual, and after one that failed. If written data is lost, Linux reports it once,
/// to the flush that is waiting. If that process is dead by then, the next one learns of the possible loss from this file. It must be on
/// a tmpfs, because a disk that hangs could not store it.
/// </summary>
/// <param name="path">If its directory is missing, no file is written.</param>
public sealed class SlowFlushNote(string path)
{
    /// <summary>A disk retries for longer than this before it fails a write. Ordinary flushes are faster and create no file.</summary>
    private static readonly TimeSpan SlowThreshold = TimeSpan.FromMilliseconds(300);

    private readonly Lock gate = new();
    private int slow;

    public string Path => path;

    /// <summary>The file is empty if a flush was only slow.</summary>
    public bool HasFailed => new FileInfo(path) is { Exists: true, Length: > 0 };

    /// <summary>
    /// If a former process left the file, drops the disk's page cache and deletes the file. Pages whose writeback failed look clean. A
    /// resync would copy them, although no flush ever writes them to this disk.
    /// </summary>
    internal void Recover(FileDescriptor disk)
    {
        if (File.Exists(path))
        {
            // Linux drops only clean pages, and a page whose writeback failed may have been written to again.
            bool hasNewLoss = disk.SyncData() != Blocks.BlockStatus.Ok && !HasFailed;
            disk.DropCache();
            if (hasNewLoss)
            {
                // This sync has consumed the error. The next open learns of it from the file.
                Change(0, hasFailed: true);
                throw new IOException("the disk failed to write its cached data. It must be opened again");
            }

            File.Delete(path);
        }
    }

    internal Flush Begin() => new(this);

    private void Change(int by, bool hasFailed = false)
    {
        int before = slow;
        slow += by;
        try
        {
            if (hasFailed || (before == 0 && slow > 0))
            {
                // A hole needs no space in the tmpfs.
                using FileStream file = File.Create(path);
                file.SetLength(hasFailed ? 1 : 0);
            }
            else if (before > 0 && slow == 0)
            {
                File.Delete(path);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The tmpfs may be missing or full.
        }
    }

    internal sealed class Flush
    {
        private readonly SlowFlushNote note;
        private readonly Timer late;
        private bool isNoted;
        private bool hasEnded;

        public Flush(SlowFlushNote note)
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
                    note.Change(1, hasFailed: true);
                }
                else if (isNoted)
                {
                    note.Change(-1);
                }
            }
        }

        private void Note()
        {
            lock (note.gate)
            {
                if (!hasEnded && !isNoted)
                {
                    isNoted = true;
                    note.Change(1);
                }
            }
        }
    }
}
