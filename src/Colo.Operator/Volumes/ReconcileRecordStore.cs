using Colo.Contracts;

namespace Colo.Operator.Volumes;

/// <summary>
/// Answers the first read of each reconcile from the informer's cache, and later reads from the API server. So an idle reconcile makes no
/// API call, and a reconcile that changes a replica has read the current record. Writes always go to the API server.
/// </summary>
internal sealed class ReconcileRecordStore(IVolumeRecordStore record, TimeProvider time) : IVolumeRecordStore
{
    /// <summary>The longest pause before a failed action is retried.</summary>
    private static readonly TimeSpan RetryTime = TimeSpan.FromSeconds(5);

    /// <summary>Outlasts an election of etcd. After that, the status must report the failure.</summary>
    private static readonly TimeSpan ShortOutage = TimeSpan.FromSeconds(15);

    /// <summary>Failures with less time between them are one outage. Among many failovers, a volume may get few attempts.</summary>
    private static readonly TimeSpan OutageGap = TimeSpan.FromMinutes(5);

    private (long First, long Last)? failures;
    private bool hasLastFailed;
    private bool mayAnswerFromCopy;
    private VolumeRecord? copy;

    public string Location => record.Location;

    /// <summary>The last request found the API server unavailable, its retry is still to come, and the outage has been short.</summary>
    public bool AwaitsRetry =>
        hasLastFailed && failures is var (first, last) && time.GetElapsedTime(last) < RetryTime && time.GetElapsedTime(first) < ShortOutage;

    public void Begin(VolumeRecord? cached)
    {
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
        hasLastFailed = false;
        try
        {
            return await request;
        }
        catch (RecordUnreachableException)
        {
            long now = time.GetTimestamp();
            failures = (failures is var (first, last) && time.GetElapsedTime(last) < OutageGap ? first : now, now);
            hasLastFailed = true;
            throw;
        }
    }
}
