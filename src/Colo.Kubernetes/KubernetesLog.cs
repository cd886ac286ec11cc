using Microsoft.Extensions.Logging;

namespace Colo.Kubernetes;

/// <summary>Event IDs are stable: 5000 informers, 5100 controllers, 5200 leader election, 5300 Events, 5400 connections.</summary>
internal static partial class KubernetesLog
{
    [LoggerMessage(5000, LogLevel.Debug, "{Resource}: listed {Count} objects at version {Version}")]
    public static partial void Listed(this ILogger log, string resource, int count, string version);

    [LoggerMessage(5001, LogLevel.Debug, "{Resource}: watch ended after {Lasted} at version {Version}")]
    public static partial void WatchEnded(this ILogger log, string resource, TimeSpan lasted, string version);

    [LoggerMessage(5002, LogLevel.Information, "{Resource}: the resource version expired, listing again: {Reason}")]
    public static partial void Relisting(this ILogger log, string resource, string reason);

    [LoggerMessage(5003, LogLevel.Warning, "{Resource}: list or watch failed ({Kind}), retrying: {Reason}")]
    public static partial void InformerFailed(this ILogger log, string resource, ApiErrorKind kind, string reason);

    [LoggerMessage(5004, LogLevel.Error, "{Resource} {Key}: a change handler failed")]
    public static partial void HandlerFailed(this ILogger log, Exception cause, string resource, ObjectKey key);

    [LoggerMessage(5005, LogLevel.Warning, "{Resource} {Key}: ignoring an unreadable object: {Reason}")]
    public static partial void UnreadableObject(this ILogger log, string resource, ObjectKey key, string reason);

    [LoggerMessage(5006, LogLevel.Information, "{Resource}: resuming without a list: {Reason}")]
    public static partial void WatchResumes(this ILogger log, string resource, string reason);

    [LoggerMessage(5100, LogLevel.Error, "{Controller}: reconcile of {Key} failed (attempt {Failures})")]
    public static partial void ReconcileFailed(this ILogger log, Exception cause, string controller, ObjectKey key, int failures);

    [LoggerMessage(5101, LogLevel.Warning, "{Controller}: reconcile of {Key} failed (attempt {Failures}): {Reason}")]
    public static partial void ReconcileRefused(this ILogger log, string controller, ObjectKey key, int failures, string reason);

    [LoggerMessage(5102, LogLevel.Error, "{Controller}: failed outside a reconcile, and restarts")]
    public static partial void ControllerFailed(this ILogger log, Exception cause, string controller);

    [LoggerMessage(5103, LogLevel.Error, "{Controller}: reconcile of {Key} hangs, although it was cancelled")]
    public static partial void ReconcileHangs(this ILogger log, string controller, ObjectKey key);

    [LoggerMessage(5200, LogLevel.Information, "lease {Lease}: {Identity} leads")]
    public static partial void Leading(this ILogger log, ObjectKey lease, string identity);

    [LoggerMessage(5201, LogLevel.Information, "lease {Lease}: {Identity} waits, {Holder} leads")]
    public static partial void Waiting(this ILogger log, ObjectKey lease, string identity, string holder);

    [LoggerMessage(5202, LogLevel.Critical, "lease {Lease}: {Identity} lost leadership and stops: {Reason}")]
    public static partial void LeadershipLost(this ILogger log, ObjectKey lease, string identity, string reason);

    [LoggerMessage(5203, LogLevel.Information, "lease {Lease}: released by {Identity}")]
    public static partial void Released(this ILogger log, ObjectKey lease, string identity);

    [LoggerMessage(5204, LogLevel.Warning, "lease {Lease}: {Identity} did not release it, so it must expire: {Reason}")]
    public static partial void NotReleased(this ILogger log, ObjectKey lease, string identity, string reason);

    [LoggerMessage(5205, LogLevel.Warning, "lease {Lease}: request failed: {Reason}")]
    public static partial void LeaseAttemptFailed(this ILogger log, ObjectKey lease, string reason);

    [LoggerMessage(5206, LogLevel.Warning, "lease {Lease}: the work of the former leader ended with: {Reason}")]
    public static partial void WorkEndedBadly(this ILogger log, ObjectKey lease, string reason);

    [LoggerMessage(5207, LogLevel.Information, "lease {Lease}: {Holder} is gone. Taken after {Silent:F1} s of its {Duration:F0} s")]
    public static partial void HolderGone(this ILogger log, ObjectKey lease, string holder, double silent, double duration);

    [LoggerMessage(5208, LogLevel.Warning, "lease {Lease}: {Identity} cannot renew it and pauses")]
    public static partial void LeaderPauses(this ILogger log, ObjectKey lease, string identity);

    [LoggerMessage(5209, LogLevel.Information, "lease {Lease}: {Identity} has renewed it and continues")]
    public static partial void LeaderContinues(this ILogger log, ObjectKey lease, string identity);

    [LoggerMessage(5300, LogLevel.Warning, "Event {Reason} on {About} could not be sent: {Error}")]
    public static partial void EventNotSent(this ILogger log, string reason, ObjectKey about, string error);

    [LoggerMessage(5301, LogLevel.Debug, "Event {Reason} on {About} exceeds the rate limit of the object")]
    public static partial void EventHeldBack(this ILogger log, string reason, ObjectKey about);

    [LoggerMessage(5400, LogLevel.Information, "the API server has not answered for {Seconds:F1} s, opening another connection")]
    public static partial void Reconnecting(this ILogger log, double seconds);
}
