using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using k8s.Models;

namespace Colo.Cli.Doctor;

/// <summary>The checks of one agent's node. Most need only the API, so they also cover an agent that is down or old.</summary>
internal sealed class NodeChecks(InstalledObjects installation, PodAnswers answers, V1Pod agent)
{
    /// <summary>The same as in the alert ColoPoolNearlyFull.</summary>
    private const int LowSpacePercent = 15;

    private static readonly Version OldestKernel = new(5, 8);

    public static NotCheckedException DeadNode => new("The node is not Ready.", NotCheckedException.NeedsRepair);

    public static NotCheckedException StartingAgent => new("An agent is still starting.", "Run the doctor again when it is ready.");

    private V1Node Node => installation.Nodes.Value.FirstOrDefault(node => node.Name() == agent.Node())
        ?? throw new NotCheckedException("The Node was deleted.", "Wait until Kubernetes has deleted its pods.");

    private ColoNodeStatus? Status => installation.Published.FirstOrDefault(node => node.Metadata.Name == agent.Node())?.Status;

    /// <summary>Reads versions such as v1.34.1-gke.5 and 6.12-rc1.</summary>
    public static Version MajorMinor(string? text) => Version.TryParse(
        string.Join('.', (text ?? "").TrimStart('v').Split('.', '-', '+').Take(2)), out Version? version)
        ? version
        : throw new NotCheckedException($"The version '{text}' has an unknown format.", "Compare it with the manual's requirements.");

    public IEnumerable<Finding> Ready() =>
    [
        Node.IsReady() ? Finding.Ok("all Ready") : Finding.Problem(
            "The node is not Ready.",
            "Start the node and its kubelet. If the machine is gone for good, delete its Node.",
            $"kubectl describe node {Node.Name()}"),
    ];

    public IEnumerable<Finding> Kernel()
    {
        V1NodeSystemInfo? system = Node.Status?.NodeInfo;
        Version kernel = MajorMinor(system?.KernelVersion);
        yield return system is { OperatingSystem: "linux", Architecture: "amd64" or "arm64" } && kernel >= OldestKernel
            ? Finding.Ok($"Linux {kernel} {system.Architecture}")
            : Finding.Problem(
                $"The node runs {system?.OperatingSystem} {system?.KernelVersion} on {system?.Architecture}.",
                $"Use Linux {OldestKernel} or later on amd64 or arm64, or exclude the node with agent.nodeSelector.");
    }

    public IEnumerable<Finding> Pools()
    {
        RequireAgent();
        return Status is { Online: true, WithoutStorage: true, Pools: [] } ? []
            : Status is { Online: true, Pools.Count: > 0 } status ? status.Pools.Select(Pool).Concat(status.Pools.SelectMany(Repairs))
            : throw new NotCheckedException("The operator has no report from the agent.", NotCheckedException.NeedsRepair);
    }

    public IEnumerable<Finding> OperatorConnection()
    {
        RequireStartedAgent();
        string? port = agent.Spec.Flag("--grpc-listen").LastOrDefault()?.Split(':')[^1];
        yield return Status is { Online: true } ? Finding.Ok("the operator reaches them") : Finding.Problem(
            "The operator has no connection to the agent.",
            $"Allow TCP port {port} from the operator's pods to the node. If TLS fails, the agent's log says why.",
            $"kubectl -n {agent.Namespace()} logs {agent.Name()}");
    }

    public IEnumerable<Finding> PeerPorts()
    {
        RequireAgent();
        _ = installation.Leases.Value;
        return installation.PodsOf(Workloads.Agent).Take(2).Count() == 1
            ? [Finding.Ok("there is one agent")]
            : OfAgent(AgentChecks.Ports, ifNone: "No other agent runs.");
    }

    public IEnumerable<Finding> Registration()
    {
        if (agent.Spec.Flag("--csi-kubelet-directory").LastOrDefault() is not { } directory)
        {
            return [InstallationChecks.WithoutCsi];
        }

        RequireStartedAgent();
        V1CSINode? node = installation.CsiNodes.Value.FirstOrDefault(n => n.Name() == agent.Node());
        return node?.Spec?.Drivers?.Any(driver => driver.Name == Claims.Driver) == true
            ? [Finding.Ok("the driver is registered")]
            : [Finding.Problem($"The kubelet has not registered the CSI driver from {directory}.", PodDiagnosis.SetKubeletDirectory)];
    }

    public IEnumerable<Finding> OfAgent(string check, string ifNone = "The agent does not have this check.")
    {
        RequireAgent();
        return answers.NodeFindings[agent.Name()].Value.Where(finding => finding.Check == check)
            .DefaultIfEmpty(new(CheckResult.NotChecked, ifNone, NotCheckedException.NeedsRepair));
    }

    private void RequireStartedAgent()
    {
        RequireAgent();
        if (agent.IsStarting())
        {
            throw StartingAgent;
        }
    }

    private void RequireAgent()
    {
        if (!answers.NodeFindings.ContainsKey(agent.Name()))
        {
            throw installation.IsOnDeadNode(agent) ? DeadNode : new("The agent does not run.", NotCheckedException.NeedsRepair);
        }
    }

    private static IEnumerable<Finding> Repairs(NodePool pool) => pool.RepairedBlocks is not > 0 ? [] :
    [
        Finding.Warning(
            $"The disk of the pool {pool.Name} has had damaged blocks. Repaired so far: {pool.RepairedBlocks}.",
            "Replace the disk if the count grows. The runbook ColoDiskFailing has the steps.",
            $"{CalledAs.Command} nodes"),
    ];

    private static Finding Pool(NodePool pool)
    {
        const string MakeRoom = "Grow its filesystem, or delete snapshots, volumes or orphans.";
        string show = $"{CalledAs.Command} nodes -o wide";
        return pool switch
        {
            { Fault: { } fault } => Finding.Problem($"The pool {pool.Name} has failed: {fault}", "Mount, repair or replace its disk."),
            _ when pool.FreeBytes <= pool.TotalBytes / 100 => Finding.Problem($"The pool {pool.Name} is full.", MakeRoom, show),
            _ when pool.IsBelowMinimum() =>
                Finding.Warning($"The pool {pool.Name} is below its minimum of free space, so it gets no new copies.", MakeRoom, show),
            { MinFreeBytes: null } when pool.FreeBytes < pool.TotalBytes / 100 * LowSpacePercent =>
                Finding.Warning($"Less than {LowSpacePercent}% of the pool {pool.Name} is free.", MakeRoom, show),
            { RoomBytes: <= 0 } => Finding.Warning($"The pool {pool.Name} has no room for new copies.", MakeRoom, show),
            _ => Finding.Ok(pool.Name),
        };
    }
}
