using System.Globalization;
using System.Text.Json.Nodes;
using System.Text.RegularExpressions;
using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>
/// Debian with PostgreSQL on two disks, and PostgreSQL in a pod, move between two sites that share one bucket. The sites run in turn, so
/// each move is also an outage of both.
/// </summary>
public sealed class VmStandbyTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string VmName = "shop", ClaimName = "orders";
    private const string VmId = $"default/vm/{VmName}", ClaimId = $"default/pvc/{ClaimName}";

    /// <summary>Two of the VM, and one of the claim.</summary>
    private const int Volumes = 3;

    private static readonly TimeSpan LongStep = 4 * Poll.StepTimeout;

    private readonly Claim claim = new(cluster, ClaimName);

    [Fact]
    public async Task Vm_with_Debian_and_a_claim_survive_the_loss_of_their_site_and_move_back()
    {
        Sites sites = Own(new Sites(Cluster));
        Own(new SchedulesAndStandbys(Cluster));
        BackupTarget target = Own(new BackupTarget());
        Own(claim);
        DebianVm vm = Own(new DebianVm(Cluster, VmName));
        await using RowWriter guest = new([DebianVm.Address]), pod = new([.. Cluster.Nodes.Select(node => node.Address)]);
        Workload[] workloads = [new(VmId, guest), new(ClaimId, pod)];

        // The first site loses its power as a run of the schedules begins, when its last backups are oldest.
        await target.StartAsync();
        await target.RunAsync("set-up-a-backup-target.md", "Choose a password");
        await target.AddAsync(Cluster);
        await Task.WhenAll(vm.CreateAsync(), claim.ApplyAsync(DatabaseClient.Server));
        await vm.SqlAsync("CREATE TABLE commits (id bigint) TABLESPACE data; CREATE ROLE test SUPERUSER LOGIN");
        string statefulSet = await Cluster.Kubectl.OutputAsync("get", "statefulset", ClaimName, "-o", "json");
        await WaitForRowsAsync(workloads);
        await ApplySchedulesAsync();
        await WaitForBackupsAsync();
        await WaitForNextRunAsync();
        await sites.SwitchAsync();

        // The second site has only the bucket, its password and the manifests of the pod and the schedules.
        await target.InstallAsync(Cluster);
        await target.AddAsync(Cluster);
        (await Cluster.Kubectl.RunWithInputAsync(statefulSet, "create", "-f", "-")).EnsureSuccess();
        await ApplySchedulesAsync();
        await FollowAndDrillAsync();
        await PromoteAfterDisasterAsync(workloads);
        await WaitForBackupsAsync();

        // The first site returns with its own data, and catches up.
        await sites.ReturnAsync();
        DateTimeOffset returned = DateTimeOffset.UtcNow;
        await StartsNothingAsync();
        await ApplyStandbyAsync("Superseded");
        await DemoteAsync();
        (await SnapshotsAsync()).Count(one => $"{one["metadata"]!["name"]}".Contains(".before-standby-", StringComparison.Ordinal))
            .ShouldBe(Volumes);
        workloads.ShouldAllBe(workload => workload.Writer.Acknowledged.Last().Time < returned);

        // The second site writes rows that only its demotion uploads.
        await sites.ReturnAsync();
        await WaitForRowsAsync(workloads);
        await DemoteAsync();

        await sites.ReturnAsync();
        await claim.ScaleAsync(1);
        await PromoteAsync(workloads, "way back");
        await Task.WhenAll(workloads.Select(HasAllRowsAsync));
    }

    private static Task WaitForRowsAsync(Workload[] workloads) =>
        Task.WhenAll(workloads.Select(workload => workload.Writer.WaitForRowsAsync(DateTimeOffset.UtcNow)));

    private static async Task<string> StandbyAsync(params string[] arguments)
    {
        ToolResult result = await Tool.RunAsync(
            ClusterSettings.Plugin, ["standby", .. arguments, "--kubeconfig", ClusterSettings.Kubeconfig], LongStep);
        TestContext.Current.TestOutputHelper?.WriteLine($"standby {string.Join(' ', arguments)}\n{result.Error}{result.Output}");
        return result.EnsureSuccess();
    }

    private static async Task<string> PromoteAsync(Workload[] workloads, string occasion)
    {
        DateTimeOffset start = DateTimeOffset.UtcNow;
        string output = await StandbyAsync("promote", "--yes");
        Measurements.Add($"{occasion}: promote returned after", DateTimeOffset.UtcNow - start);
        foreach (Workload workload in workloads)
        {
            Measurements.Add($"{workload.Id} stored a row after", await workload.Writer.WaitForRowsAsync(start) - start);
        }

        return output;
    }

    private static async Task PromoteAfterDisasterAsync(Workload[] workloads)
    {
        DateTimeOffset start = DateTimeOffset.UtcNow;
        string output = await PromoteAsync(workloads, "disaster");
        foreach (Workload workload in workloads)
        {
            Match line = Regex.Match(output, $@"{workload.Id} +Active +(?<time>\S+ \S+Z)", RegexOptions.None, Poll.StepTimeout);
            DateTimeOffset reported = DateTimeOffset.Parse(line.Groups["time"].Value, CultureInfo.InvariantCulture);
            var before = workload.Writer.Acknowledged.Where(row => row.Time < start).ToArray();
            long[] stored = await workload.Writer.StoredAsync();
            before.Where(row => row.Time <= reported).Select(row => row.Number).Except(stored).ShouldBeEmpty("these rows were lost");
            before[0].Time.ShouldBeLessThan(reported);
            workload.Lost.AddRange(before.Select(row => row.Number).Except(stored));
            Measurements.Add($"{workload.Id} lost {workload.Lost.Count} of {before.Length} rows, at most", before[^1].Time - reported);
        }
    }

    /// <summary>The rows that the disaster has cost must not return from the first site's own disks.</summary>
    private static async Task HasAllRowsAsync(Workload workload)
    {
        await workload.Writer.DisposeAsync();
        long[] acknowledged = [.. workload.Writer.Acknowledged.Select(row => row.Number)];
        acknowledged.Except(await workload.Writer.StoredAsync()).ShouldBe(workload.Lost);
        Measurements.Add($"{workload.Id} has the other {acknowledged.Length - workload.Lost.Count} rows");
    }

    private async Task ApplySchedulesAsync()
    {
        foreach ((string name, string selector) in new[] { ("vms", "vms"), ("claims", "selector") })
        {
            await Cluster.Kubectl.ApplyAsync(
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: SnapshotSchedule
                metadata: {name: {{name}}}
                spec: { {{selector}}: {}, backupTarget: {{BackupTarget.Name}}, cron: "* * * * *", keep: {last: 3} }
                """);
        }
    }

    private Task WaitForBackupsAsync() => Poll.UntilAsync(
        "each volume has a backup",
        async () => (await SnapshotsAsync()).Where(one => one["status"]?["backup"]?["reference"] is not null)
            .DistinctBy(one => (string?)one["spec"]!["volume"]).Count() is < Volumes and var count ? $"only {count}" : null,
        LongStep);

    private async Task WaitForNextRunAsync()
    {
        int before = (await SnapshotsAsync()).Length;
        await Poll.UntilAsync("the next run begins", async () => (await SnapshotsAsync()).Length > before ? null : "not yet");
    }

    /// <summary>Without those that a Standby takes of its states.</summary>
    private async Task<JsonNode[]> SnapshotsAsync() =>
        [.. (await Cluster.Kubectl.JsonAsync("get", "replicatedvolumesnapshots", "-A", "-l", "!colo.dev/standby"))["items"]!.AsArray()!];

    private async Task FollowAndDrillAsync()
    {
        await using OnCall onCall = await OnCall.StartAsync();
        await ApplyStandbyAsync("Following");
        (await StandbyAsync("drill")).ShouldContain("2 of 2 passed");
        await onCall.WaitForGraphsAsync(DashboardPart.Standbys);
    }

    private async Task ApplyStandbyAsync(string phase)
    {
        await Cluster.Kubectl.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: Standby
            metadata: {name: other-site, namespace: {{ClusterSettings.Namespace}}}
            spec: {target: {{BackupTarget.Name}}, drill: {suspend: true} }
            """);
        await WaitForWorkloadsAsync($"are {phase}", workload => (string?)workload["phase"] == phase);
    }

    private async Task DemoteAsync()
    {
        await claim.ScaleAsync(0);
        await StandbyAsync("demote", "--yes");
        await WaitForWorkloadsAsync(
            "have their newest backups",
            workload => (string?)workload["phase"] == "Following" && (string?)workload["appliedTime"] == (string?)workload["backupTime"]);
    }

    private async Task WaitForWorkloadsAsync(string what, Func<JsonNode, bool> holds)
    {
        await Poll.UntilAsync(
            $"both workloads {what}",
            async () => (await Cluster.Kubectl.JsonAsync("-n", ClusterSettings.Namespace, "get", "standby", "other-site"))["status"]
                is var status && status?["workloads"]?.AsArray().Count(workload => holds(workload!)) == 2 ? null : $"{status}",
            LongStep);
        await StandbyAsync("status");
    }

    /// <summary>Both have tried to start, and were refused.</summary>
    private async Task StartsNothingAsync()
    {
        await ShowsRefusalAsync("get", "pvm", VmName, "-o", "jsonpath={.status.message}");
        await ShowsRefusalAsync("-n", ClusterSettings.Namespace, "get", "rvol", "-o", "jsonpath={..waitingConsumers[*].message}");
        foreach (Node node in Cluster.Nodes)
        {
            (await node.PidsAsync("qemu-system")).ShouldBeEmpty();
            (await node.PidsAsync("shared_buffers")).ShouldBeEmpty();
        }

        Task ShowsRefusalAsync(params string[] arguments) => Poll.UntilAsync(
            $"kubectl {string.Join(' ', arguments)} names the promotion",
            async () => await Cluster.Kubectl.OutputAsync(arguments) is var text
                && text.Contains("another cluster has taken this workload over", StringComparison.Ordinal) ? null : text,
            LongStep);
    }

    private sealed record Workload(string Id, RowWriter Writer)
    {
        /// <summary>The acknowledged rows that no backup had.</summary>
        public List<long> Lost { get; } = [];
    }

    private sealed class SchedulesAndStandbys(KubeCluster cluster) : IAsyncDisposable
    {
        public async ValueTask DisposeAsync() =>
            await cluster.Kubectl.OutputAsync("delete", "snapshotschedules,standbys", "--all", "--all-namespaces");
    }
}
