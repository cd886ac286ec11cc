using Colo.Blocks;

namespace Colo.Replication;

// The only copy of a volume serves like a degraded primary. No secondary will return, so it does not track its writes.
public sealed partial class PrimaryReplica
{
    /// <summary>The volume's spec.replicas is 1. The record still names a secondary during a move.</summary>
    internal bool WantsSingleCopy { get; set; }

    private bool IsSingleCopy => WantsSingleCopy && serve.State == ServeState.Degraded && records.Current is { Secondary.Length: 0 };

    private TimeSpan PollInterval =>
        serve.State == ServeState.Degraded && (!IsSingleCopy || lineage.IsTracking) ? DegradedPollInterval : ReplicatingPollInterval;

    /// <summary>Does nothing during an attach, which needs the map. The next poll of the record retries.</summary>
    private async Task StopTrackingIfSingleAsync()
    {
        if (!IsSingleCopy || !lineage.IsTracking || !await calls.WaitAsync(TimeSpan.Zero, tasks.Closing))
        {
            return;
        }

        try
        {
            await tasks.GuardAsync(IsSingleCopy ? lineage.StopTrackingAsync() : ValueTask.CompletedTask);
        }
        catch (IOException e)
        {
            errors.Report(ReplicationError.PrimaryDisk, BlockStatus.IoError, $"the map of changed blocks cannot be removed: {e.Message}");
        }
        finally
        {
            calls.Release();
        }
    }
}
