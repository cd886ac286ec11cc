using Colo.Kubernetes;

namespace Colo.Operator;

/// <summary>Stable event IDs: 2000 process and configuration, 2100 agents, 2200 volumes, 2300 requests, 2400 VMs.</summary>
internal static partial class OperatorLog
{
    [LoggerMessage(2000, LogLevel.Information, "operator {Identity} leads. It manages the volumes of {Namespaces}")]
    public static partial void Leads(this ILogger log, string identity, string namespaces);

    [LoggerMessage(2001, LogLevel.Error, "operator {Identity} lost its leadership and restarts: {Reason}")]
    public static partial void LeadershipLost(this ILogger log, string identity, string reason);

    [LoggerMessage(2004, LogLevel.Information, "signed the agent certificate of {Node} (request {Request})")]
    public static partial void CertificateSigned(this ILogger log, string node, string request);

    [LoggerMessage(2005, LogLevel.Warning, "certificate request {Request} of {User} is denied: {Reason}")]
    public static partial void CertificateDenied(this ILogger log, string request, string user, string reason);

    [LoggerMessage(2006, LogLevel.Warning, "cannot process certificate requests of agents, retrying: {Reason}")]
    public static partial void CertificateRequestsNotAnswered(this ILogger log, string reason);

    [LoggerMessage(2100, LogLevel.Warning, "node {Node} is lost: its agent and its kubelet are silent. Added the taint {Taint}")]
    public static partial void NodeTainted(this ILogger log, string node, string taint);

    [LoggerMessage(2101, LogLevel.Warning, "deleted the pod {Pod} of the lost node {Node}")]
    public static partial void PodFreed(this ILogger log, string pod, string node);

    [LoggerMessage(2102, LogLevel.Information, "node {Node} is back. Removed the taint {Taint}")]
    public static partial void NodeUntainted(this ILogger log, string node, string taint);

    [LoggerMessage(2103, LogLevel.Warning, "cannot update the pods or the taint of node {Node}, retrying: {Reason}")]
    public static partial void LostNodeStepFailed(this ILogger log, string node, string reason);

    [LoggerMessage(2200, LogLevel.Information, "volume {Volume}: {State}, {Phase}: {Message}")]
    public static partial void State(this ILogger log, string volume, string state, string phase, string message);

    [LoggerMessage(2201, LogLevel.Information, "volume {Volume}: {Outcome}")]
    public static partial void ActionDone(this ILogger log, string volume, string outcome);

    [LoggerMessage(2202, LogLevel.Warning, "volume {Volume}: {Outcome}")]
    public static partial void ActionFailed(this ILogger log, string volume, string outcome);

    [LoggerMessage(2210, LogLevel.Error, "volume {Volume}: {Failure}. The planned steps did not run")]
    public static partial void AssertionFailed(this ILogger log, string volume, string failure);

    [LoggerMessage(2204, LogLevel.Information, "volume {Volume} was recreated with UID {Uid} (was {Former})")]
    public static partial void VolumeRecreated(this ILogger log, string volume, string uid, string former);

    [LoggerMessage(2205, LogLevel.Warning, "volume {Volume}: deletion continues without {Node}: {Left}")]
    public static partial void ReplicaLeftBehind(this ILogger log, string volume, string node, string left);

    [LoggerMessage(2206, LogLevel.Warning, "volume {Volume}: status not written: {Reason}")]
    public static partial void StatusNotWritten(this ILogger log, string volume, string reason);

    [LoggerMessage(2207, LogLevel.Information, "volume {Volume} waits: too many others are waiting for {Party}")]
    public static partial void Postponed(this ILogger log, string volume, string party);

    [LoggerMessage(2208, LogLevel.Error, "{Controller}: reconcile of {Key} continues without a feature that failed")]
    public static partial void FeatureFailed(this ILogger log, Exception cause, string controller, ObjectKey key);

    [LoggerMessage(2209, LogLevel.Warning, "volume {Volume}: planning it in advance failed")]
    public static partial void RehearsalFailed(this ILogger log, Exception cause, ObjectKey volume);

    [LoggerMessage(2300, LogLevel.Information, "volume {Volume}: {Verb} {Outcome}: {Message}")]
    public static partial void RequestSettled(this ILogger log, string volume, string verb, string outcome, string message);

    [LoggerMessage(2301, LogLevel.Warning, "virtual machine {Instance} was not thawed and will thaw itself after {Seconds} s: {Reason}")]
    public static partial void NotThawed(this ILogger log, string instance, double seconds, string reason);

    [LoggerMessage(EventId = 2400, Message = "VM {Vm}: {Reason}: {Message}")]
    public static partial void VmEvent(this ILogger log, LogLevel level, ObjectKey vm, string reason, string message);
}
