using System.Diagnostics;
using Colo.Cli.Doctor;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Ui;

/// <summary>Reads with the user's kubeconfig, and leaves out what that may not read.</summary>
/// <param name="wantsAll">False if the user has named a namespace.</param>
/// <param name="sameCluster">The options that select this cluster.</param>
internal sealed class ClusterSource(ClusterConnection cluster, bool wantsAll, string[] sameCluster) : IUiSource
{
    /// <summary>Each reading of the certificates calls every pod.</summary>
    private static readonly TimeSpan CertificateInterval = TimeSpan.FromMinutes(5);

    private readonly VolumeClient volumes = new(cluster);
    private Finding[] certificates = [new(CheckResult.NotChecked, "They are being read.")];
    private Task<Finding[]>? nextCertificates;
    private long certificatesAt;

    public string TimeoutMessage => "the API server answers slowly, or not at all";

    public async Task<Overview> ReadAsync(CancellationToken token)
    {
        (cluster.IsStrict, QuotedCommands.Selection) = (true, sameCluster);
        IReadOnlyList<ListedVolume>? all = wantsAll ? await volumes.TryListAllAsync(token) : null;
        VolumeQuery query = new(volumes, new(Name: null, AllNamespaces: all is not null));
        IReadOnlyList<ListedVolume> shown = all is null ? await query.ReadAsync(token) : await query.ReadClaimsAsync(all, token);
        IEnumerable<ProtectedVirtualMachine> visible = await new VmClient(cluster).ListVisibleAsync(token);
        ProtectedVirtualMachine[] vms = [.. visible.Where(vm => query.Scope is null || query.Scope == vm.Metadata.Namespace)];
        ViewBuilder views = new(Mode.Cluster, vms, (words, space) => [.. words, "-n", space, .. sameCluster]);
        string? warning = await OperatorLease.WarningAsync(cluster, shown, token);
        Safety safety = await SafetyOfAsync(query, shown, token) with { OperatorRuns = () => warning is null };
        return new(
            cluster.Context ?? cluster.Server, query.Scope, warning,
            [.. shown.Select(one => views.Of(one.Volume ?? Unreadable(one), query.Claims.NamespaceOf(one), query.Claims.NameOf(one)))],
            [.. vms.Select(views.Of)],
            (await cluster.TryListAsync(NodeClient.Type, new(), token))?.Select(node => ViewOf(node.Value)).ToArray())
        {
            Actions = views.Forms.ToCreate(cluster.Namespace),
            Findings = [.. safety.Judge(Certificates()).Select(Checks.Cleaned).Select(InContext)],
            HiddenClaims = all is null ? [.. (await Claims.BoundNamesAsync(cluster, token)).Except(shown.Select(query.Claims.NameOf))] : [],
        };
    }

    public async Task<LossSummary> WithoutAsync(string node, CancellationToken token) =>
        (await ClusterForecast.ReadAsync(cluster, await new NodeClient(cluster).ListAsync(null, token), token)).Without(node);

    public async Task<string> ReadUsageAsync(string plural, ObjectMetadata subject, string node, CancellationToken token)
    {
        string path = VmAccessApi.PathOf(subject.Namespace, plural, subject.Name, VmAccessApi.Usage);
        try
        {
            return await ClusterSessions.CallAsync(
                cluster, () => ApiText.GetAsync(cluster.Client, path, cluster.Timeout, PodAccess.MaxBytes, token));
        }
        catch (CommandException e) when (e.Code == ExitCode.NotRunning && plural == ReplicatedVolume.Plural)
        {
            // By default, a cluster without VMs does not serve that API. An administrator can still ask the agent.
            if ((await Reading.OfAsync(() => AskAgentAsync(subject, node, token), token)).OrNull is { } usage)
            {
                return usage;
            }

            throw;
        }
    }

    private async Task<string> AskAgentAsync(ObjectMetadata volume, string node, CancellationToken token)
    {
        PodAccess pods = new(cluster);
        return (await pods.ListAsync("agent", node, token), await volumes.FindAsync(volume.Namespace, volume.Name, token))
            is ([var agent, ..], { DataUid: var uid })
            ? await pods.FromMetricsPortAsync(agent, $"usage?volume={new VolumeId(volume.Namespace, volume.Name, uid)}", token)
            : "{}";
    }

    /// <summary>The snapshots of claims are in the operator's namespace.</summary>
    private async Task<Safety> SafetyOfAsync(VolumeQuery query, IReadOnlyList<ListedVolume> shown, CancellationToken token)
    {
        Reading<ReplicatedVolumeSnapshot[]> snapshots = await SnapshotsAsync(scope: null);
        HashSet<(string, string?)> own = [.. shown.Select(volume => (volume.Namespace, (string?)volume.Name))];
        snapshots = query.Scope is null ? snapshots
            : snapshots.OrNull is { } all ? Reading.Of(all.Where(one => own.Contains((one.Metadata.Namespace, one.Spec.Volume))))
            : await SnapshotsAsync(query.Scope);
        return new(
            Reading.Of(shown.Select(one => FactsOf(one.Volume ?? Unreadable(one), query.Claims, one))),
            await Reading.ListAsync<Safety.Vm>(cluster, ProtectedVirtualMachine.Plural, query.Scope, token),
            await Reading.ListAsync<SnapshotSchedule>(cluster, SnapshotSchedule.Plural, query.Scope, token),
            snapshots,
            await Reading.ListAsync<Standby>(cluster, Standby.Plural, scope: null, token));

        Task<Reading<ReplicatedVolumeSnapshot[]>> SnapshotsAsync(string? scope) =>
            Reading.ListAsync<ReplicatedVolumeSnapshot>(cluster, ReplicatedVolumeSnapshot.Plural, scope, token);
    }

    private static Safety.Volume FactsOf(ReplicatedVolume volume, Claims claims, ListedVolume listed) =>
        new(volume.Metadata, volume.Status, new(volume.Spec.ReadOnly)) { Label = $"{claims.NamespaceOf(listed)}/{claims.NameOf(listed)}" };

    /// <summary>Reads the certificates in the background, so that a silent pod does not delay the overview.</summary>
    private Finding[] Certificates()
    {
        certificates = nextCertificates is { IsCompletedSuccessfully: true } read ? read.Result : certificates;
        if (nextCertificates is null || (nextCertificates.IsCompleted && Stopwatch.GetElapsedTime(certificatesAt) > CertificateInterval))
        {
            nextCertificates = CertificateCheck.OfAllPodsAsync(cluster, CancellationToken.None);
            certificatesAt = Stopwatch.GetTimestamp();
        }

        return certificates;
    }

    private Finding InContext(Finding finding) => finding with
    {
        Message = QuotedCommands.Complete(finding.Message),
        Command = finding.Command is { } command ? $"{command} {QuotedCommands.Join(sameCluster)}".TrimEnd() : null,
    };

    private NodeView ViewOf(ColoNode node) => new(
        node.Metadata.Name, node.Status.Online, NodesCommand.StateOf(node.Status, pool: null), node.Status.Pools,
        ActionView.CommandOf(["doctor", .. sameCluster]))
    {
        Warning = NetworkFindings.Of(node.Status).FirstOrDefault(finding => finding.Result == CheckResult.Problem)?.Message,
    };

    private static ReplicatedVolume Unreadable(ListedVolume volume) => new()
    {
        Metadata = new() { Namespace = volume.Namespace, Name = volume.Name },
        Spec = new() { Size = default },
        Status = new() { Phase = VolumePhase.Faulted, Message = $"this version of coloctl cannot read it: {volume.Problem}" },
    };
}
