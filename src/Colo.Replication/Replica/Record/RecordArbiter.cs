using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>
/// Adapts a record store to <see cref="IArbiter"/>. Every failure counts as "no answer". So does a record whose term is below the highest
/// that this node has seen, because it is a restored old copy.
/// </summary>
public sealed class RecordArbiter(IVolumeRecordStore records, string uid, ILogger log, Func<long>? highestTerm = null) : IArbiter
{
    /// <summary>The maximum number of different reasons logged for one outage.</summary>
    private const int MaxReasons = 8;

    private readonly HashSet<string> reasons = new(StringComparer.Ordinal);

    public async ValueTask<VolumeRecord?> ReadAsync(VolumeUid volume, CancellationToken token)
    {
        try
        {
            VolumeRecord? record = await records.ReadAsync(token);
            if (record is null)
            {
                LogUnavailable("there is no record");
                return null;
            }

            if (IsRolledBack(record))
            {
                return null;
            }

            LogAvailable();
            return record;
        }
        catch (Exception e) when (IsNoAnswer(e))
        {
            LogUnavailable(e.Message);
            return null;
        }
    }

    public async ValueTask<RecordChange> TryUpdateAsync(
        VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        try
        {
            RecordChange change = await records.TryReplaceAsync(expected, next, token);
            if (change is { Done: false, Current: { } other } && IsRolledBack(other))
            {
                return RecordChange.NoRecord;
            }

            LogAvailable();

            // A record that is gone proves nothing, so it counts as an unavailable store.
            return change.Current is null ? RecordChange.NoRecord : change;
        }
        catch (Exception e) when (IsNoAnswer(e))
        {
            LogUnavailable(e.Message);
            return RecordChange.NoRecord;
        }
    }

    private bool IsRolledBack(VolumeRecord record)
    {
        long seen = highestTerm?.Invoke() ?? 0;
        if (record.Term < seen)
        {
            LogUnavailable($"{records.Location} has term {record.Term}, but this node has seen term {seen}: an old copy was restored");
        }

        return record.Term < seen;
    }

    private static bool IsNoAnswer(Exception e) => e is IOException or InvalidDataException;

    /// <summary>Logs each reason once, because the primary retries every half second, perhaps for an hour.</summary>
    private void LogUnavailable(string reason)
    {
        lock (reasons)
        {
            if (reasons.Count < MaxReasons && reasons.Add(reason))
            {
                log.RecordUnavailable(uid, reason);
            }
        }
    }

    private void LogAvailable()
    {
        lock (reasons)
        {
            if (reasons.Count > 0)
            {
                reasons.Clear();
                log.RecordAvailable(uid);
            }
        }
    }
}
