using Colo.Contracts;

namespace Colo.Operator.Volumes;

/// <summary>
/// Answers the first read of each reconcile from the informer's cache, and later reads from the API server. So an idle reconcile makes no
/// API call, and a reconcile that changes a replica has read the current record. Writes always go to the API server.
/// </summary>
internal sealed class ReconcileRecordStore(IVolumeRecordStore record) : IVolumeRecordStore
{
    private bool mayAnswerFromCopy;
    private VolumeRecord? copy;

    public string Location => record.Location;

    /// <summary>A request of this reconcile found the API server unavailable.</summary>
    public bool IsUnreachable { get; private set; }

    public void Begin(VolumeRecord? cached)
    {
        IsUnreachable = false;
        copy = cached;
        mayAnswerFromCopy = true;
    }

    public Task<VolumeRecord?> ReadAsync(CancellationToken token)
    {
        if (mayAnswerFromCopy)
        {
            mayAnswerFromCopy = false;
            return Task.FromResult(copy);
        }

        return NoteAsync(record.ReadAsync(token));
    }

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => NoteAsync(record.TryCreateAsync(first, token));

    public Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
        NoteAsync(record.TryReplaceAsync(expected, next, token));

    /// <summary>The record is deleted with its object. Until then, deleting a replica still needs the term.</summary>
    public Task DeleteAsync(CancellationToken token) => Task.CompletedTask;

    private async Task<T> NoteAsync<T>(Task<T> request)
    {
        try
        {
            return await request;
        }
        catch (RecordUnreachableException)
        {
            IsUnreachable = true;
            throw;
        }
    }
}
