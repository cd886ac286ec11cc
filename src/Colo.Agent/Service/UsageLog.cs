using System.Collections.Concurrent;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Google.Protobuf;

namespace Colo.Agent.Service;

/// <summary>Remembers the load of this node's primaries and VMs for ten minutes, so that a graph needs no Prometheus.</summary>
public sealed class UsageLog(IReplicaRegistry replicas, TimeProvider time) : BackgroundService
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5), Retention = TimeSpan.FromMinutes(10);

    private readonly Lock guard = new();
    private readonly Dictionary<UsageRequest, Queue<Step>> steps = [];

    /// <summary>The VMs that have reported since the last step, by UID.</summary>
    private readonly ConcurrentDictionary<string, (string[] Disks, double Processors)> vms = new(StringComparer.Ordinal);

    private Dictionary<string, Work> counted = [];
    private long countedAt;

    /// <summary>Only a primary VM reports its processors.</summary>
    public void Notice(VmOrder order, VmReport report)
    {
        if (report.HasProcessors)
        {
            vms[order.VmUid] = ([.. order.Disks], report.Processors);
        }
    }

    public Usage Read(UsageRequest subject)
    {
        using Lock.Scope held = guard.EnterScope();
        return new() { StepSeconds = Interval.TotalSeconds, Steps = { (steps.GetValueOrDefault(subject) ?? []).Select(Describe) } };
    }

    /// <summary>Answers /usage?volume=NAMESPACE/NAME/UID without credentials, because /metrics has the same counters.</summary>
    public Task WriteOfVolumeAsync(HttpContext context) =>
        context.Response.WriteAsync(JsonFormatter.Default.Format(Read(new() { Volume = $"{context.Request.Query["volume"]}" })));

    internal void Record(IEnumerable<VolumeStatus> volumes)
    {
        using Lock.Scope held = guard.EnterScope();
        (long now, double seconds) = (time.GetTimestamp(), time.GetElapsedTime(countedAt).TotalSeconds);
        Dictionary<string, Work> totals = new(StringComparer.Ordinal), done = new(StringComparer.Ordinal);
        foreach (VolumeStatus volume in volumes.Where(one => one is { Role: Role.Primary, Io: not null }))
        {
            // The counters of a replica that was opened again begin at zero.
            Work total = totals[volume.Uid] = Work.Of(volume.Io);
            if (counted.TryGetValue(volume.Uid, out Work before) && total.Plus(before, -1) is { IsNegative: false } work)
            {
                done[volume.Uid] = work;
                Add(new() { Volume = $"{new VolumeId(volume.Namespace, volume.Name, volume.Uid)}" }, work, processors: null);
            }
        }

        foreach (string uid in vms.Keys)
        {
            vms.TryRemove(uid, out (string[] Disks, double Processors) vm);
            Work work = vm.Disks.Aggregate(default(Work), (sum, disk) => sum.Plus(done.GetValueOrDefault(disk)));
            Add(new() { VmUid = uid }, work, vm.Processors);
        }

        (counted, countedAt) = (totals, now);
        ForgetOldSteps();

        void Add(UsageRequest subject, Work work, double? processors) =>
            (steps[subject] = steps.GetValueOrDefault(subject) ?? []).Enqueue(new(now, seconds, work, processors));
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(Interval, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            Record(StatusPoller.Poll(replicas, uid: ""));
        }
    }

    private void ForgetOldSteps()
    {
        foreach ((UsageRequest subject, Queue<Step> known) in steps)
        {
            while (known.TryPeek(out Step oldest) && time.GetElapsedTime(oldest.End) > Retention)
            {
                known.Dequeue();
            }

            _ = known.Count == 0 && steps.Remove(subject);
        }
    }

    private UsageStep Describe(Step step)
    {
        UsageStep shown = step.Processors is { } processors ? new() { Processors = processors } : new();
        shown.AgeSeconds = time.GetElapsedTime(step.End).TotalSeconds;
        foreach ((string name, Tally tally) in new[] { ("read", step.Work.Read), ("write", step.Work.Write), ("flush", step.Work.Flush) })
        {
            shown.OperationsPerSecond[name] = tally.Requests / step.Seconds;
            if (tally.Requests > 0)
            {
                shown.LatencySeconds[name] = tally.Seconds / tally.Requests;
            }
        }

        return shown;
    }

    private readonly record struct Step(long End, double Seconds, Work Work, double? Processors);

    private readonly record struct Tally(long Requests, double Seconds)
    {
        public static Tally Of(params OpCounters?[] counters) =>
            new(counters.Sum(one => one?.Requests ?? 0), counters.Sum(one => one?.Seconds ?? 0));

        public Tally Plus(Tally other, int sign) => new(Requests + (sign * other.Requests), Seconds + (sign * other.Seconds));
    }

    private readonly record struct Work(Tally Read, Tally Write, Tally Flush)
    {
        public bool IsNegative => Read.Requests < 0 || Write.Requests < 0 || Flush.Requests < 0;

        public static Work Of(IoCounters io) => new(Tally.Of(io.Read), Tally.Of(io.Write, io.Zero, io.Discard), Tally.Of(io.Flush));

        public Work Plus(Work other, int sign = 1) =>
            new(Read.Plus(other.Read, sign), Write.Plus(other.Write, sign), Flush.Plus(other.Flush, sign));
    }
}
