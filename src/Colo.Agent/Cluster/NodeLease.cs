using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Contracts;
using k8s;
using k8s.Autorest;
using k8s.Models;

namespace Colo.Agent.Cluster;

public enum NodeLeaseState
{
    /// <summary>Not in a cluster, or not tried yet.</summary>
    None,
    Held,

    Failing,

    HeldByAnother,
}

/// <summary>
/// Renews the Lease colo-agent-NODE, which is the agent's address and heartbeat. A restarted agent takes over its own Lease at once, and
/// another agent's only after the renewals have stopped. A failed renewal never affects guest I/O.
/// </summary>
public sealed class NodeLease(
    ClusterAccess cluster,
    AgentOptions options,
    AgentIdentity identity,
    BoundAddresses addresses,
    IHostApplicationLifetime lifetime,
    TimeProvider time,
    ILogger<NodeLease> log) : BackgroundService
{
    public const string NamePrefix = "colo-agent-";

    /// <summary>Annotation on an agent's Lease. The address at which other agents connect to it.</summary>
    public const string ReplicationAnnotation = "colo.dev/replication-address";

    private const int DurationSeconds = 3;
    private const string GrpcAnnotation = "colo.dev/grpc-address";

    /// <summary>Annotation on an agent's Lease. Identifies the process that holds the Lease.</summary>
    private const string InstanceAnnotation = "colo.dev/agent-instance";

    /// <summary>Annotation on an agent's Lease. Identifies the node's storage, so that a restarted agent recognizes its Lease.</summary>
    private const string StorageAnnotation = "colo.dev/agent-storage";

    private const string StoppingAnnotation = "colo.dev/agent-stopping";
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan StoppingTimeout = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan Duration = TimeSpan.FromSeconds(DurationSeconds);

    /// <summary>A restore of etcd takes longer. So a Lease that was renewed within this time still shows whether there was one.</summary>
    private static readonly TimeSpan RenewalIsRecent = TimeSpan.FromSeconds(5);

    private readonly TaskCompletionSource acquired = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly RestoreWitness witness = new(options.StateDirectory, time, log);
    private volatile Renewal? renewed;
    private V1Lease? held;
    private (string ResourceVersion, string First, long Since) otherHolder = ("", "", 0);
    private NodeLeaseState state;

    /// <summary>How often the Lease had changed its holder when this agent last wrote it.</summary>
    private int? ownTransitions;
    private volatile bool isReplaced;

    /// <param name="SentAt">Monotonic time.</param>
    private sealed record Renewal(V1Lease Lease, long SentAt);

    public NodeLeaseState State => state;

    /// <summary>Waits briefly for the first acquisition, or throws. A later outage of the API server does not release the name.</summary>
    public async Task RequireOwnNameAsync(CancellationToken token)
    {
        await acquired.Task.WaitAsync(cluster.RequestTimeout, time, token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        token.ThrowIfCancellationRequested();
        if (!acquired.Task.IsCompleted || isReplaced || state == NodeLeaseState.HeldByAnother)
        {
            throw new IOException($"this agent does not hold the Lease {cluster.Namespace}/{Name}");
        }
    }

    /// <summary>Throws if etcd was restored, and the volume's other copy has not confirmed its record since.</summary>
    public async Task RequireConfirmedRecordAsync(string uid, CancellationToken token)
    {
        long lastRenewal = witness.LastRenewal;
        bool isDoubted = renewed is { } last && time.GetElapsedTime(last.SentAt) < RenewalIsRecent
            ? RestoreWitness.Doubts(last.Lease, lastRenewal: 0, uid)
            : await ReadAsync(token) is { } found && RestoreWitness.Doubts(found, lastRenewal, uid);
        if (isDoubted)
        {
            throw new IOException("etcd was restored, and the other copy may be newer than the record. See the volume's status");
        }
    }

    public static string NameOf(string node) => NamePrefix + node.ToLowerInvariant();

    private string Name => NameOf(options.NodeName);

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        if (!cluster.IsEnabled)
        {
            return;
        }

        try
        {
            await witness.LoadAsync(stoppingToken);
            await ReadyAsync(stoppingToken);
            using PeriodicTimer timer = new(Interval, time);
            do
            {
                await TryRenewAsync(stoppingToken);
            }
            while (await timer.WaitForNextTickAsync(stoppingToken));
        }
        catch (OperationCanceledException) when (stoppingToken.IsCancellationRequested)
        {
            await MarkStoppingAsync();
        }
    }

    /// <summary>Keeps a newly elected operator from mistaking a restart for a crash. A failure here is safe.</summary>
    private async Task MarkStoppingAsync()
    {
        if (held is not null)
        {
            using CancellationTokenSource bound = new(StoppingTimeout);
            await TryRenewAsync(bound.Token).ContinueWith(_ => { }, TaskScheduler.Default);
        }
    }

    /// <summary>The operator calls the agent when it sees the Lease, so the agent writes it only after startup.</summary>
    private async Task ReadyAsync(CancellationToken token)
    {
        TaskCompletionSource ready = new(TaskCreationOptions.RunContinuationsAsynchronously);
        using CancellationTokenRegistration started = lifetime.ApplicationStarted.Register(() => ready.TrySetResult());
        await ready.Task.WaitAsync(token);
    }

    private async Task TryRenewAsync(CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(cluster.RequestTimeout);
        try
        {
            long sentAt = time.GetTimestamp();
            held = await RenewAsync(limit.Token);
            if (held is not null)
            {
                // The next renewal changes the held object.
                renewed = new(new() { Metadata = new() { Annotations = held.Metadata.Annotations?.ToDictionary() } }, sentAt);
                witness.Renewed(held);
                (ownTransitions, otherHolder) = (held.Spec?.LeaseTransitions ?? 0, ("", "", 0));
                SetState(NodeLeaseState.Held, "");
                acquired.TrySetResult();
            }
        }
        catch (HttpOperationException e) when (e.Response.StatusCode == System.Net.HttpStatusCode.Conflict)
        {
            // Another client changed the Lease. Read it again next time.
            held = null;
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            held = null;
            string reason = e is OperationCanceledException ? $"no answer within {cluster.RequestTimeout.TotalSeconds:0.#} s"
                : e is HttpOperationException { Response: { } response } ? $"{(int)response.StatusCode} {response.Content}"
                : Cause.Of(e);
            SetState(NodeLeaseState.Failing, reason);
        }
    }

    /// <returns>The written Lease, or null if another agent holds it.</returns>
    private async Task<V1Lease?> RenewAsync(CancellationToken token)
    {
        V1Lease? found = held ?? await FindAsync(token);
        if (found is null)
        {
            return await cluster.Client.CoordinationV1.CreateNamespacedLeaseAsync(
                Written(null), cluster.Namespace, cancellationToken: token);
        }

        witness.Examine(found);
        using HttpOperationResponse<V1Lease>? written = MayWrite(found)
            ? await cluster.Client.CoordinationV1.ReplaceNamespacedLeaseWithHttpMessagesAsync(
                Written(found), Name, cluster.Namespace, customHeaders: RepeatableWrite.Headers, cancellationToken: token)
            : null;
        return written?.Body;
    }

    /// <summary>Null if there is none, or if this agent has lost the right to it. Neither is a reason to hold guests.</summary>
    private async Task<V1Lease?> ReadAsync(CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(cluster.RequestTimeout);
        try
        {
            return await FindAsync(limit.Token);
        }
        catch (HttpOperationException e) when (e.Response.StatusCode == System.Net.HttpStatusCode.Forbidden)
        {
            return null;
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            throw new IOException($"the Lease {cluster.Namespace}/{Name} cannot be read", e);
        }
    }

    private async Task<V1Lease?> FindAsync(CancellationToken token)
    {
        try
        {
            return await cluster.Client.CoordinationV1.ReadNamespacedLeaseAsync(Name, cluster.Namespace, cancellationToken: token);
        }
        catch (HttpOperationException e) when (e.Response.StatusCode == System.Net.HttpStatusCode.NotFound)
        {
            return null;
        }
    }

    private bool MayWrite(V1Lease found)
    {
        string? instance = found.GetAnnotation(InstanceAnnotation);

        // The other agent may have served this node's volumes since. A Lease that was restored from a backup has a lower count.
        isReplaced |= instance != identity.Instance && found.Spec?.LeaseTransitions > ownTransitions;
        if (isReplaced)
        {
            SetState(NodeLeaseState.HeldByAnother, found.GetAnnotation(GrpcAnnotation) ?? "");
            ExitIfReplacedOrNewer();
            return false;
        }

        if (instance == identity.Instance
            || string.IsNullOrEmpty(found.Spec?.HolderIdentity)
            || (!acquired.Task.IsCompleted && found.GetAnnotation(StorageAnnotation) == identity.Storage
                // A clone of this node has the same storage ID. But the former process is dead if this one could bind its address.
                && found.GetAnnotation(GrpcAnnotation) == addresses.Grpc))
        {
            return true;
        }

        string version = found.Metadata.ResourceVersion;
        if (otherHolder.ResourceVersion != version)
        {
            otherHolder = (version, otherHolder.First.Length > 0 ? otherHolder.First : version, time.GetTimestamp());
        }

        if (time.GetElapsedTime(otherHolder.Since) >= Duration)
        {
            otherHolder = ("", "", 0);
            return true;
        }

        if (otherHolder.First != version)
        {
            // The other agent renews it. A Lease that was deleted and created again has no higher count.
            isReplaced = acquired.Task.IsCompleted;
            SetState(NodeLeaseState.HeldByAnother, found.GetAnnotation(GrpcAnnotation) ?? "");
            ExitIfReplacedOrNewer();
        }

        return false;
    }

    /// <summary>Two agents with one node name could both act as the primary. The one without the Lease exits.</summary>
    private void ExitIfReplacedOrNewer()
    {
        if (isReplaced || !acquired.Task.IsCompleted)
        {
            Environment.ExitCode = 1;
            lifetime.StopApplication();
        }
    }

    private V1Lease Written(V1Lease? former)
    {
        bool isSameProcess = former?.GetAnnotation(InstanceAnnotation) == identity.Instance;
        DateTime now = time.GetUtcNow().UtcDateTime;
        V1Lease lease = new()
        {
            Metadata = former?.Metadata ?? new() { Name = Name, NamespaceProperty = cluster.Namespace },
            Spec = new()
            {
                HolderIdentity = options.NodeName,
                LeaseDurationSeconds = DurationSeconds,
                RenewTime = now,
                AcquireTime = isSameProcess ? former!.Spec?.AcquireTime : now,
                LeaseTransitions = (former?.Spec?.LeaseTransitions ?? 0) + (former is null || isSameProcess ? 0 : 1),
            },
        };
        lease.Metadata.ManagedFields = null;
        lease.SetLabel("app.kubernetes.io/name", "colo-operator");
        lease.SetLabel("app.kubernetes.io/component", "agent");
        lease.SetAnnotation(GrpcAnnotation, addresses.Grpc);
        lease.SetAnnotation(ReplicationAnnotation, addresses.Replication);
        lease.SetAnnotation("colo.dev/version", BuildVersion.Full);
        lease.SetAnnotation(InstanceAnnotation, identity.Instance);
        lease.SetAnnotation(StorageAnnotation, identity.Storage);
        lease.SetAnnotation(StoppingAnnotation, lifetime.ApplicationStopping.IsCancellationRequested ? "true" : null);
        return lease;
    }

    /// <summary>Logs only changes, so that an outage of the API server does not flood the log.</summary>
    private void SetState(NodeLeaseState next, string reason)
    {
        if (next == state)
        {
            return;
        }

        state = next;
        switch (next)
        {
            case NodeLeaseState.Held:
                log.LeaseHeld(cluster.Namespace, Name);
                break;
            case NodeLeaseState.Failing:
                log.LeaseNotRenewed(cluster.Namespace, Name, reason);
                break;
            case NodeLeaseState.HeldByAnother:
                log.LeaseOfAnother(options.NodeName, reason, cluster.Namespace, Name);
                break;
        }
    }
}
