using k8s.Models;

namespace Colo.Contracts;

/// <summary>Interprets the cordon, taints and role of a Node.</summary>
public static class NodeMarks
{
    /// <summary>The cluster autoscaler and Karpenter (v1 and v1beta1) set these instead of a cordon before they drain a node.</summary>
    private static readonly string[] DrainTaints = ["ToBeDeletedByClusterAutoscaler", "karpenter.sh/disrupted", "karpenter.sh/disruption"];

    /// <summary>Some distributions, such as k3s, do not taint their control plane.</summary>
    private const string ControlPlaneLabel = "node-role.kubernetes.io/control-plane";

    public static bool IsDraining(this V1Node node) =>
        node.Spec?.Unschedulable == true || node.Metadata.DeletionTimestamp is not null
        || node.Spec?.Taints?.Any(taint => DrainTaints.Contains(taint.Key, StringComparer.Ordinal)) == true;

    /// <summary>The kubelet's graceful node shutdown shows only in this text. It stays until the node is back or counts as lost.</summary>
    public static bool IsShuttingDown(this V1Node node) => node.Status?.Conditions?.Any(condition =>
        condition is { Type: "Ready", Status: "False", Message: { } message }
        && message.Contains("node is shutting down", StringComparison.Ordinal)) == true;

    public static bool IsAvoided(this V1Node node) => node.Spec?.Taints?.Count > 0 || node.GetLabel(ControlPlaneLabel) is not null;
}
