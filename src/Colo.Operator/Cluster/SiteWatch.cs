using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Operator.Cluster;

/// <summary>The site's current shutdowns. Each command adds one, because the nodes may have rebooted since the last.</summary>
public sealed class SiteWatch
{
    private readonly Informer<V1Lease> leases;
    private readonly TimeProvider time;
    private volatile ActiveShutdown[] shutdowns = [];

    public SiteWatch(TimeProvider time, Informer<V1Lease> leases)
    {
        (this.time, this.leases) = (time, leases);
        leases.Changed += OnLease;
    }

    /// <summary>The last shutdown has ended.</summary>
    public event Action? Started;

    public Task Synced => leases.Synced;

    public IReadOnlyList<ActiveShutdown> Shutdowns => shutdowns;

    /// <summary>The shutdown with the earliest deadline, or null. One that is over comes last.</summary>
    public SiteStop? Stop => shutdowns
        .Select(shutdown => new SiteStop(shutdown.StartTime, shutdown.StartTime + shutdown.Request.TimeForGuests())
        {
            EndTime = shutdown.StartTime + shutdown.Request.Deadline.Value + shutdown.Request.ResumeAfter.Value,
        })
        .MinBy(stop => (stop.EndTime <= time.GetUtcNow(), stop.PowerOffTime));

    public bool IsShutDown => shutdowns.Length > 0;

    public Task RunAsync(CancellationToken token) => leases.RunAsync(token);

    private void OnLease(ResourceChange<V1Lease> change)
    {
        bool wasShutDown = IsShutDown;
        ActiveShutdown[] changed =
            change.New is { } lease && SiteShutdown.Read(lease.Metadata.Annotations) is { } request ? [new(lease, request)] : [];
        shutdowns = [.. shutdowns.Where(other => other.Lease.Key != change.Key), .. changed];
        if (wasShutDown && !IsShutDown)
        {
            Started?.Invoke();
        }
    }
}

public sealed record ActiveShutdown(Resource<V1Lease> Lease, SiteShutdown Request)
{
    public DateTimeOffset StartTime => new(Lease.Metadata.CreationTimestamp!.Value.ToUniversalTime());
}
