using Colo.Cli.Installation.Cluster;
using Colo.Cli.Nodes;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Doctor;

internal sealed class InstallationChecks(InstalledObjects installation, PodAnswers answers)
{
    private const string Reapply = "Run `helm upgrade` with your values, or apply install.yaml again.";
    private const string EnforceLabel = "pod-security.kubernetes.io/enforce";

    /// <summary>The kubeVersion of the chart.</summary>
    private static readonly Version OldestKubernetes = new(1, 30);

    private readonly PodDiagnosis pods = new(installation, answers);

    public static Finding WithoutCsi => Finding.Ok("not needed without the CSI driver");

    private V1Deployment? Deployment => installation.Deployments.Value.FirstOrDefault(d => d.Is(Workloads.Operator));

    private string Kubectl => $"kubectl -n {installation.Namespace}";

    public IEnumerable<Finding> Crds()
    {
        string[] needed =
        [
            "replicatedvolumes", ColoNode.Plural, "imagesources", "protectedvirtualmachines", ReplicatedVolumeSnapshot.Plural,
            SnapshotSchedule.Plural, Standby.Plural,
        ];
        string[] missing = [.. needed.Except(installation.Served.Value, StringComparer.Ordinal)];
        yield return missing.Length == 0 ? Finding.Ok(ReplicatedVolume.GroupVersion) : Finding.Problem(
            $"The cluster lacks the CRDs {string.Join(", ", missing)}.", "Install or upgrade the chart with crds.install=true.");
    }

    public IEnumerable<Finding> PodSecurity()
    {
        string? level = installation.NamespaceObject.Value.GetLabel(EnforceLabel);

        // Without a label, the cluster's default applies. No API shows it.
        bool rejects = level is null
            ? installation.DaemonSets.Value.Any(set => LacksPods(set) && installation.Warnings.Value.Any(
                e => e.InvolvedObject.Uid == set.Uid() && e.Message?.Contains("violates PodSecurity", StringComparison.Ordinal) == true))
            : level != "privileged";
        yield return rejects
            ? Finding.Problem(
                $"The Pod Security level {level ?? "of the cluster"} rejects new pods of the agents.",
                "Allow privileged pods in the namespace.",
                $"kubectl label --overwrite namespace {installation.Namespace} {EnforceLabel}=privileged")
            : Finding.Ok(level ?? "no pod is rejected");
    }

    public IEnumerable<Finding> Operator()
    {
        if (Deployment is not { Spec.Replicas: > 0 } deployment)
        {
            yield return Deployment is { } stopped
                ? Finding.Problem(
                    "The operator's Deployment is scaled to 0, so no volume fails over.",
                    "Scale it up.",
                    $"kubectl -n {stopped.Namespace()} scale deployment {stopped.Name()} --replicas=2")
                : Finding.Problem("The operator's Deployment is missing, so no volume fails over.", Reapply);
            yield break;
        }

        V1Pod[] own = [.. installation.PodsOf(Workloads.Operator).Where(pod => pod.Metadata.DeletionTimestamp is null)];
        foreach (V1Pod pod in own)
        {
            yield return pods.Of(pod);
        }

        if (own.Length < deployment.Spec.Replicas)
        {
            string? cause = deployment.Status?.Conditions?.FirstOrDefault(c => c.Type == "ReplicaFailure")?.Message;
            yield return MissingPods($"deployment/{deployment.Name()}", cause);
        }

        if (deployment.Spec.Replicas == 1)
        {
            yield return Finding.Warning("No volume fails over while the only operator is down.", "Set operator.replicas=2.");
        }

        // A drain of all other nodes leaves them like this.
        if (own is [{ Spec.NodeName: { } node }, _, ..] && own.All(pod => pod.Spec.NodeName == node)
            && installation.PodsOf(Workloads.Agent).Any(pod => pod.Spec.NodeName != node))
        {
            yield return Finding.Warning(
                $"All operators run on {node}. If it dies, a failover takes over a minute.",
                "Delete one pod, so that it starts on another node.",
                $"{Kubectl} delete pod {own[^1].Name()}");
        }

        yield return installation.Leader.Value.Length > 0 ? Finding.Ok("one leads") : Finding.Problem(
            "No operator renews the Lease, so no volume fails over.", "Read its log.", $"{Kubectl} logs deployment/{deployment.Name()}");
    }

    public IEnumerable<Finding> Agents() => DaemonSet(Workloads.Agent);

    public IEnumerable<Finding> Keepers() => installation.KubeletDirectory is null ? [WithoutCsi] : DaemonSet(Workloads.Keeper);

    public IEnumerable<Finding> Versions()
    {
        yield return NodeChecks.MajorMinor(installation.KubernetesVersion) >= OldestKubernetes
            ? Finding.Ok($"Kubernetes {installation.KubernetesVersion}")
            : Finding.Problem($"Kubernetes {installation.KubernetesVersion} is too old.", $"Upgrade it to {OldestKubernetes} or later.");

        string? release = Deployment?.GetLabel("app.kubernetes.io/version");
        yield return release is null || release == BuildVersion.Release
            ? Finding.Ok($"coloctl {BuildVersion.Full}")
            : Finding.Warning($"The chart is {release}, but coloctl is {BuildVersion.Full}.", "Use the same release for both.");

        foreach (V1Lease lease in (installation.Leases.OrNull ?? []).Where(lease => lease.Is(Workloads.Agent)))
        {
            yield return Finding.Ok($"agent {lease.GetAnnotation("colo.dev/version")}");
        }

        foreach (string component in (string[])[Workloads.Operator, Workloads.Agent, Workloads.Keeper])
        {
            V1PodTemplateSpec? template = component == Workloads.Operator ? Deployment?.Spec.Template : SetOf(component)?.Spec.Template;
            string? wanted = template is null ? null : TagOf(template.Spec, component);
            foreach (V1Pod pod in installation.PodsOf(component).Where(p => wanted is not null && TagOf(p.Spec, component) != wanted))
            {
                Finding old = Finding.Warning(
                    $"The {component} has the image {TagOf(pod.Spec, component)} instead of {wanted}.",
                    "Wait for the upgrade. It stops at a pod that is not ready. The operator replaces the keepers last.");
                yield return old with { Node = pod.Node() };
            }
        }
    }

    public IEnumerable<Finding> StorageClasses()
    {
        if (installation.KubeletDirectory is null)
        {
            yield return WithoutCsi;
            yield break;
        }

        V1StorageClass[] classes = [.. installation.Classes.Value.Where(c => c.Provisioner == Claims.Driver)];
        if (classes.Length == 0)
        {
            yield return Finding.Warning($"No StorageClass uses {Claims.Driver}.", "Set csi.storageClass.create=true.");
        }

        foreach (V1StorageClass each in classes)
        {
            string pool = each.Parameters?.FirstOrDefault(p => p.Key == "storagePool").Value ?? "default";
            yield return installation.AgentTemplate.Flag("--pool").Any(p => p.Split('=')[0] == pool)
                ? Finding.Ok(each.Name())
                : Finding.Problem(
                    $"The StorageClass {each.Name()} uses the pool {pool}, which the agents do not have.",
                    "Add the pool to agent.pools, or recreate the class with another storagePool.");
        }
    }

    public IEnumerable<Finding> CsiDriver() =>
    [
        installation.KubeletDirectory is null ? WithoutCsi
        : installation.Drivers.Value.Any(d => d.Name() == Claims.Driver) ? Finding.Ok(Claims.Driver)
        : Finding.Problem($"The CSIDriver {Claims.Driver} is missing, so pods cannot mount claims.", Reapply),
    ];

    /// <summary>It has no result on a cluster without such a network.</summary>
    public IEnumerable<Finding> ReplicationNetwork() => (installation.ColoNodes.OrNull ?? []).Where(node => node.Status.Online)
        .SelectMany(node => NetworkFindings.Of(node.Status), (node, finding) => finding with { Node = node.Metadata.Name });

    public IEnumerable<Finding> EnoughNodes()
    {
        const string Remedy = "Add, repair or uncordon a node. Check storageNodeSelector, agent.nodeSelector and agent.tolerations.";
        int usable = installation.Published.Count(node =>
            node.Status is { Online: true, Cordoned: false, Excluded: false, Removed: false }
            && node.Status.Pools.Any(pool => pool.Fault is null));
        yield return usable switch
        {
            <= 2 when installation.PodsOf(Workloads.Agent).Any(pod => pod.IsStarting()) => NodeChecks.StartingAgent.Finding,
            1 when installation.Published.Count(node => !node.Status.Removed) == 1 => Finding.Warning(
                "There is one node, so only volumes with one copy work.", "Set the parameter replicas of the StorageClass to \"1\"."),
            < 2 => Finding.Problem($"A volume needs 2 nodes, but {usable} can take copies.", Remedy, $"{CalledAs.Command} nodes"),
            2 when installation.Published.Count(node => !node.Status.WithoutStorage) == 2 && installation.Published.Count() > 2 =>
                Finding.Ok("both storage nodes can take copies"),
            2 => Finding.Warning("Only 2 nodes can take copies, so none is left to rebuild a lost copy.", Remedy),
            _ => Finding.Ok($"{usable} can take copies"),
        };

        HashSet<string?> served = new(installation.PodsOf(Workloads.Agent).Select(pod => pod.Node()), StringComparer.Ordinal);
        foreach (ColoNode node in installation.Published.Where(
            n => !n.Status.Removed && n.Status.Pools.Any(p => p.Copies > 0) && !served.Contains(n.Metadata.Name)))
        {
            Finding left = Finding.Problem("The node has copies, but no agent.", "Check agent.nodeSelector and agent.tolerations.");
            yield return left with { Node = node.Metadata.Name };
        }
    }

    public IEnumerable<Finding> OperatorCertificate() => Deployment?.Spec.Template.Spec.Flag("--tls-certificate-file").Any() == true
        ? answers.OperatorMetrics.Values.Select(metrics => CertificateCheck.ExpiryIn(Workloads.Operator, metrics))
            .DefaultIfEmpty(new(CheckResult.NotChecked, "No ready operator shows its certificate.", NotCheckedException.NeedsRepair))
        : [];

    private IEnumerable<Finding> DaemonSet(string component)
    {
        if (SetOf(component) is not { } set)
        {
            return [Finding.Problem($"The DaemonSet of the {component}s is missing.", Reapply)];
        }

        Finding[] each = [.. installation.PodsOf(component).Select(pods.Of)];
        return each.Length == 0 || each.Length < set.Status?.DesiredNumberScheduled
            ? [MissingPods($"daemonset/{set.Name()}", installation.LastWarning(e => e.InvolvedObject.Uid == set.Uid())), .. each]
            : each;
    }

    private V1DaemonSet? SetOf(string component) => installation.DaemonSets.Value.FirstOrDefault(set => set.Is(component));

    private Finding MissingPods(string workload, string? cause) => Finding.Problem(
        $"{workload} lacks pods. {cause}",
        "Check its nodeSelector and tolerations, and the namespace's quotas and admission policies.",
        $"{Kubectl} describe {workload}");

    private static bool LacksPods(V1DaemonSet set) =>
        Workloads.IsOfChart(set.Metadata) && set.Status?.CurrentNumberScheduled < Math.Max(1, set.Status?.DesiredNumberScheduled ?? 0);

    /// <summary>Ignores the registry, which an admission webhook may replace with a mirror.</summary>
    private static string? TagOf(V1PodSpec pod, string container) =>
        pod.Containers.FirstOrDefault(c => c.Name == container)?.Image.Split('/')[^1];
}
