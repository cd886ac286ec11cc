using Colo.Contracts;

namespace Colo.Fronts;

/// <summary>
/// Remembers the newest record that a front has read. A restored record may call an outdated copy InSync, and the failover to that copy
/// looks like any other. Only the newer record shows that it lacks the front's writes. Thread-safe.
/// </summary>
internal sealed class RestoreWatch(TimeProvider time)
{
    /// <summary>1,000 volumes that are all being written read 33 records a second.</summary>
    internal static readonly TimeSpan RefreshInterval = TimeSpan.FromSeconds(30);

    private readonly Lock guard = new();
    private VolumeRecord? newest;
    private volatile bool isRestored;
    private volatile bool hasChanged;
    private long? refreshedAt;

    /// <summary>True if <see cref="RefreshIfDue"/> will read the record even without a further change.</summary>
    public bool NeedsRefresh => isRestored || hasChanged;

    public void NoteChange() => hasChanged = true;

    /// <summary>Notes a record that the front is about to follow. True if its primary may lack writes that the front has made.</summary>
    public bool NamesOutdatedCopy(VolumeRecord read)
    {
        lock (guard)
        {
            // A takeover without loss needs one more change before it, which records the secondary as InSync.
            isRestored |= read.Revision < newest?.Revision
                || (newest is { SecondaryState: not SecondaryState.InSync } && read.Term > newest.Term
                    && read.Revision <= newest.Revision + 1);
            if (!isRestored)
            {
                newest = read;
                return false;
            }

            return read.Term >= newest!.Term && read.Primary != newest.Primary
                && !(read.Primary == newest.Secondary && newest.SecondaryState == SecondaryState.InSync);
        }
    }

    /// <summary>
    /// Reads the record now and then while the front writes, because the API server may be down when the link ends. Does not wait.
    /// </summary>
    public void RefreshIfDue(PrimaryLink link, long term, Func<Task<RecordAnswer>> readAsync)
    {
        lock (guard)
        {
            if (!NeedsRefresh || (refreshedAt is { } at && time.GetElapsedTime(at) < RefreshInterval))
            {
                return;
            }

            (refreshedAt, hasChanged) = (time.GetTimestamp(), false);
        }

        _ = RefreshAsync(link, term, readAsync);
    }

    private async Task RefreshAsync(PrimaryLink link, long term, Func<Task<RecordAnswer>> readAsync)
    {
        // Without an answer, the known record stays. The next refresh follows the next write.
        VolumeRecord? read = (await readAsync()).Record;
        lock (guard)
        {
            // The primary of a live link has every write, so its record is valid again.
            if (read is not null && !link.HasEnded && (read.Term, read.Primary) == (term, link.Cache.Node)
                && read.Revision >= (newest?.Revision ?? 0))
            {
                (newest, isRestored) = (read, false);
            }
        }
    }
}
