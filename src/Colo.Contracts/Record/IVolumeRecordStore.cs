namespace Colo.Contracts;

/// <summary>Result of a compare-and-swap. <see cref="Current"/> is the stored record, or null if the store returned none.</summary>
public readonly record struct RecordChange(bool Done, VolumeRecord? Current)
{
    public static RecordChange NoRecord => new(Done: false, Current: null);
}

/// <summary>
/// Stores the record of one volume. Reads are linearizable. Changes are compare-and-swap, so exactly one of two writers that expect the
/// same record succeeds. Thread-safe.
/// </summary>
/// <remarks>
/// Calls end within a bounded time. They throw <see cref="IOException"/> if the store is unreachable, and <see
/// cref="InvalidDataException"/> if it holds something other than this volume's record. In both cases the caller must wait and never
/// guess. A change that threw may still have been applied. The next read shows it.
/// </remarks>
public interface IVolumeRecordStore
{
    string Location { get; }

    Task<VolumeRecord?> ReadAsync(CancellationToken token);

    /// <summary>Writes the record unless one exists. It gets revision 1, but a rebuilt record keeps its own revision.</summary>
    Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token);

    /// <summary>
    /// Writes <paramref name="next"/> if the stored record equals <paramref name="expected"/>. It gets the next revision, or keeps its
    /// own if that is higher.
    /// </summary>
    /// <exception cref="ArgumentException"><paramref name="next"/> belongs to another volume or has a lower term.</exception>
    Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token);

    Task DeleteAsync(CancellationToken token);

    /// <summary>True if the store knows that the volume exists and is not being deleted. A file does not know that.</summary>
    Task<bool> IsVolumeWantedAsync(CancellationToken token) => Task.FromResult(false);
}
