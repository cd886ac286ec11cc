using System.Collections.Concurrent;
using Colo.Blocks;
using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

public sealed class ReplicaObserver(ILogger log, string uid, long term) : IReplicationObserver
{
    private readonly ConcurrentDictionary<ReplicationError, long> errors = new();
    private readonly long[] pauses = new long[LatencyBuckets.Count];
    private long checkpoints;
    private VolumeRecord? loggedRecord;
    private int wanted;
    private string lastState = nameof(ReplicationState.None);

    public long Checkpoints => Interlocked.Read(ref checkpoints);

    public bool IsCheckpointWanted => Volatile.Read(ref wanted) != 0;

    public IReadOnlyDictionary<ReplicationError, long> Errors => errors;

    /// <summary>A histogram of how long checkpoints held guest writes, see <see cref="LatencyBuckets"/>.</summary>
    public IReadOnlyList<long> Pauses
    {
        get
        {
            lock (pauses)
            {
                return [.. pauses];
            }
        }
    }

    public void ErrorReported(LatchedError error, bool latched)
    {
        long reported = errors.AddOrUpdate(error.Number, 1, static (_, count) => count + 1);
        if (error.Number == ReplicationError.FailoverCommit)
        {
            log.CommitFailed(uid, term, error.Message);
        }
        else if (latched || reported == 1)
        {
            log.ErrorLatched(uid, term, (int)error.Number, error.Number.ToString(), error.Message);
        }
    }

    public void StateChanged(ReplicationState state) => Changed(state.ToString(), "");

    public void ServeStateChanged(ServeState state, string reason) => Changed(state.ToString(), reason);

    /// <summary>A primary reports every read of the record, and reads it often while its disk is slow.</summary>
    public void RecordChanged(VolumeRecord record)
    {
        if (Interlocked.Exchange(ref loggedRecord, record) != record)
        {
            log.RecordChanged(uid, record.Term, record.Primary, record.Secondary, record.SecondaryState);
        }
    }

    public void Checkpointed(CheckpointReport report)
    {
        Interlocked.Increment(ref checkpoints);
        Volatile.Write(ref wanted, 0);
        lock (pauses)
        {
            pauses[LatencyBuckets.IndexOf(report.Pause.TotalMicroseconds)]++;
        }
    }

    public void CheckpointWanted(CheckpointReason reason)
    {
        Volatile.Write(ref wanted, 1);
        log.BufferPressure(uid, term, reason);
    }

    public void ResyncChanged(ResyncProgress progress)
    {
        if (progress.State != ResyncState.Copying)
        {
            log.ResyncEnded(uid, term, progress.Mode, progress.DoneBytes, progress.State, progress.CopiedBytes, progress.Failure ?? "");
        }
    }

    public void VerifyEnded(VerifyProgress progress)
    {
        if (progress.DifferentBytes > 0)
        {
            log.DisksDiffered(uid, term, progress.DifferentBytes, progress.FirstDifference);
        }

        if (progress.RepairedBytes > 0)
        {
            log.SectorsRepaired(uid, term, progress.RepairedBytes);
        }

        log.VerifyEnded(uid, term, progress.State, progress.CheckedBytes, progress.TotalBytes, progress.Failure ?? "");
    }

    public void TaskCrashed(Exception exception) => log.TaskCrashed(exception, uid, term);

    private void Changed(string to, string reason) => log.StateChanged(uid, term, Interlocked.Exchange(ref lastState, to), to, reason);
}
