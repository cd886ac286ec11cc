using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using static Colo.Cli.Doctor.Checks;

namespace Colo.Cli.Doctor;

/// <summary>The results of all checks. This is the document of `doctor -o json`.</summary>
internal sealed record Diagnosis(string? Namespace, CheckResult Result, IReadOnlyList<Finding> Findings)
{
    public static async Task<Diagnosis> OfAsync(ClusterConnection cluster, InstalledObjects installation, CancellationToken token)
    {
        PodAnswers answers = await PodAnswers.CollectAsync(cluster, installation, token);
        Finding[] findings = [.. RunAll(installation, answers).Distinct().Select(Cleaned)];
        return new(installation.Namespace, findings.Max(finding => finding.Result), findings);
    }

    private static Finding[] RunAll(InstalledObjects installation, PodAnswers answers)
    {
        InstallationChecks checks = new(installation, answers);
        if (installation.IsAbsent)
        {
            Finding absent = installation.Namespace is { } space
                ? Finding.Problem($"ColoOperator is not installed in {space}.", "Omit the namespace to search the whole cluster.")
                : Finding.Problem("ColoOperator is not installed.", "Install the chart colo-operator, or choose another --context.");
            return [absent with { Check = "installation" }, .. Run("crds", checks.Crds)];
        }

        return
        [
            .. Run("crds", checks.Crds),
            .. Run("pod-security", checks.PodSecurity),
            .. Run("operator", checks.Operator),
            .. Run("site", () => SiteCheck.Of(installation)),
            .. Run("agents", checks.Agents),
            .. Run("keepers", checks.Keepers),
            .. Run("versions", checks.Versions),
            .. Run("storage-class", checks.StorageClasses),
            .. Run("csi-driver", checks.CsiDriver),
            .. OnNodes("nodes", node => node.Ready()),
            .. Run("nodes", checks.EnoughNodes),
            .. Run("pods", () => StrandedPodsCheck.Of(installation)),
            .. Run("control-plane", () => ControlPlaneCheck.Of(installation)),
            .. OnNodes("kernel", node => node.Kernel()),
            .. OnNodes(AgentChecks.Modules, node => node.OfAgent(AgentChecks.Modules)),
            .. OnNodes("pools", node => node.Pools()),
            .. OnNodes(AgentChecks.Ports, node => node.PeerPorts()),
            .. OnNodes(AgentChecks.Ports, node => node.OperatorConnection()),
            .. Run("network", checks.ReplicationNetwork),
            .. OnNodes(AgentChecks.KubeletDirectory, node => node.OfAgent(AgentChecks.KubeletDirectory)),
            .. OnNodes(AgentChecks.KubeletDirectory, node => node.Registration()),
            .. installation.Safety.Judge(OnNodes(AgentChecks.Certificates, node => node.OfAgent(AgentChecks.Certificates))
                .Concat(Run(AgentChecks.Certificates, checks.OperatorCertificate))),
        ];

        IEnumerable<Finding> OnNodes(string name, Func<NodeChecks, IEnumerable<Finding>> check) => Run(name, () => installation
            .PodsOf(Workloads.Agent)
            .SelectMany(pod => Run(name, () => check(new(installation, answers, pod))), (pod, found) => found with { Node = pod.Node() })
            .DefaultIfEmpty(new(CheckResult.NotChecked, "No node has an agent.", NotCheckedException.NeedsRepair)));
    }
}
