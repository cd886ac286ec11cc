using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>A pod that uses our claims, on a node that is not Ready.</summary>
internal sealed record StrandedPod(string Node, V1ObjectMeta Metadata);

/// <summary>Names the pods whose volumes can fail over, but that do not start on another node.</summary>
internal static class StrandedPodsCheck
{
    private const string TurnOn = "Set csi.freePodsOfLostNodes=true, so that the operator deletes such pods.";

    /// <summary>Makes no request while all nodes are Ready.</summary>
    public static async Task<StrandedPod[]> ReadAsync(ClusterConnection cluster, V1Node[] nodes, CancellationToken token)
    {
        List<StrandedPod> found = [];
        Claims? claims = null;
        foreach (string node in nodes.Where(node => !node.IsReady()).Select(node => node.Name()))
        {
            claims ??= await Claims.ReadAsync(cluster, token);
            V1ObjectMeta[] pods = (claims.AreKnown ? await claims.UsersOnAsync(cluster, node, token) : null)
                ?? throw new NotCheckedException("PersistentVolumes or pods cannot be listed.", NotCheckedException.NeedsRights);
            found.AddRange(pods.Where(pod => ControllerOf(pod) != "DaemonSet").Select(pod => new StrandedPod(node, pod)));
        }

        return [.. found];
    }

    public static IEnumerable<Finding> Of(InstalledObjects installation)
    {
        if (installation.KubeletDirectory is null)
        {
            yield return InstallationChecks.WithoutCsi;
            yield break;
        }

        bool isOff = installation.Deployments.Value.FirstOrDefault(d => d.Is(Workloads.Operator)) is { } deployment
            && deployment.Spec.Template.Spec.Flag("--free-pods-of-lost-nodes").LastOrDefault() != "true";
        StrandedPod[] stranded = installation.StrandedPods.Value;
        foreach (StrandedPod pod in stranded)
        {
            yield return ProblemOf(pod.Metadata, isOff) with { Node = pod.Node };
        }

        if (stranded.Length == 0)
        {
            yield return isOff
                ? Finding.Warning("If a node dies, the pods of StatefulSets and KubeVirt stay down until you delete them.", TurnOn)
                : Finding.Ok("none waits on a dead node");
        }
    }

    private static Finding ProblemOf(V1ObjectMeta pod, bool isOff)
    {
        string message = $"The pod {pod.NamespaceProperty}/{pod.Name} waits for its node, which is not Ready.";
        string kubectl = $"kubectl -n {pod.NamespaceProperty}", delete = $"{kubectl} delete pod {pod.Name} --force";
        return ControllerOf(pod) is null
                ? Finding.Problem(message, "It has no controller. If the node stays down, delete the pod and create it again.", delete)
            : isOff ? Finding.Problem(message, $"If the node is off, delete the pod. It then starts on another node. {TurnOn}", delete)
            : Finding.Problem(
                message,
                "Its Event KeptOnLostNode says why the operator does not delete it. Without that Event, check that an operator leads, "
                + "and that most nodes are up.",
                $"{kubectl} describe pod {pod.Name}");
    }

    private static string? ControllerOf(V1ObjectMeta pod) => pod.OwnerReferences?.FirstOrDefault(owner => owner.Controller == true)?.Kind;
}
