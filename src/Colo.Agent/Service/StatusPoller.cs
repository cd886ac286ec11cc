using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Replication;

namespace Colo.Agent.Service;

/// <summary>Polls for changes that no call caused, such as a lost connection or a full buffer. Idle while there is no watcher.</summary>
public sealed class StatusPoller(IReplicaRegistry replicas, StatusBroadcaster broadcaster) : BackgroundService
{
    private static readonly TimeSpan Interval = TimeSpan.FromMilliseconds(250);

    /// <summary>For volumes with a <see cref="FastFailover"/>, which waits until the secondary reports its primary as silent.</summary>
    private static readonly TimeSpan FastInterval = TimeSpan.FromMilliseconds(50);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(Interval);
        for (TimeSpan sinceAll = Interval; await timer.WaitForNextTickAsync(stoppingToken); sinceAll += timer.Period)
        {
            IReadOnlyCollection<string> fast = broadcaster.FastVolumes, due = sinceAll >= Interval ? [""] : fast;
            sinceAll = sinceAll >= Interval ? TimeSpan.Zero : sinceAll;
            if (broadcaster.IsWatched)
            {
                broadcaster.PostPolled(() => [.. due.SelectMany(uid => Poll(replicas, uid)).Where(HasChanged)]);
            }

            if ((fast.Count > 0 ? FastInterval : Interval) is var period && period != timer.Period)
            {
                timer.Period = period;
            }
        }
    }

    /// <summary>Compares with the last broadcast, not the last poll. A call may have posted an older status in between.</summary>
    private bool HasChanged(VolumeStatus status) =>
        broadcaster.Latest(status.Uid) is not { } last || !EqualsWithoutCounters(status, last);

    /// <summary>I/O counters and small steps of the checksums' coverage are only sent along with other changes.</summary>
    /// <param name="polled">No other thread has it yet, so it can be modified instead of cloned.</param>
    private static bool EqualsWithoutCounters(VolumeStatus polled, VolumeStatus last)
    {
        if (polled.Checksums is { } now && last.Checksums is { } sent
            && now.CoveredPercentOf(polled.SizeBytes) == sent.CoveredPercentOf(polled.SizeBytes))
        {
            now.CoveredBytes = sent.CoveredBytes;
        }

        IoCounters counters = polled.Io;
        polled.Io = last.Io;
        bool isEqual = polled.Equals(last);
        polled.Io = counters;
        return isEqual;
    }

    /// <summary>
    /// A replica that is just being closed, promoted or fenced may throw. The next poll sees the result. An unhandled exception here would
    /// stop the agent, and with it every guest's disk.
    /// </summary>
    internal static IReadOnlyList<VolumeStatus> Poll(IReplicaRegistry replicas, string uid)
    {
        try
        {
            return replicas.Status(uid);
        }
        catch (Exception e)
            when (e is ReplicationException or StaleTermException or VolumeFaultException or ObjectDisposedException or IOException)
        {
            return [];
        }
    }
}
