using System.Text.Json.Nodes;
using Colo.Kubernetes;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Hosting;
using Colo.Operator.Tests.Kit;
using Colo.Testing;
using Colo.Testing.Kube;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests;

public sealed class IsolationTests(KubeApiServerFixture kube) : ClusterTest(kube)
{
    private const string Broken = "broken";

    private static readonly string[] MinorControllers =
    [
        "agentcertificate", "backupcatalog", "backupmetrics", "clone", "colonode", "deadmount", "deletedclaim", "drain", "driverlabels",
        "formerclaims", "formerprovisioner", "keeperrollout", "lostnode", "nodesettings", "protectedvirtualmachine", "provisioner",
        "removednode", "replicatedvolumesnapshot", "resizer", "restore", "site", "snapshotcut", "snapshotschedule", "storageclass",
        "vmpolicy", "vmroom", "vmservice", "volumegroupsnapshotcontent", "volumesnapshotcontent", "drill", "standby", "standbymetrics",
    ];

    private readonly PlantedBugs bugs = new(Broken);

    [Fact]
    public async Task A_volume_fails_over_under_the_same_leader_while_all_other_controllers_and_another_volume_throw_or_hang()
    {
        await HostAllControllersAsync();
        await Cluster.CreateVolumeAsync(Broken, WithPrimaryOn("a"));
        await ProtectedVolumeAsync(WithPrimaryOn("a"));
        await Cluster.PhaseAsync(Broken, "Protected");
        await Eventually.TrueAsync(() => bugs.Controllers.Count() >= MinorControllers.Length, "all controllers run");
        bugs.Controllers.ShouldBe(MinorControllers, ignoreOrder: true);
        string leader = await LeaderAsync();

        await FailOverAsync(PlantedBugs.Bug.Throw, from: "a", to: "b");
        Cluster["a"].Host = Hosted.Agent;
        Cluster["a"].Launch();
        await Cluster.PhaseAsync(VolumeName, "Protected");
        await FailOverAsync(PlantedBugs.Bug.Hang, from: "b", to: "a");

        (await LeaderAsync()).ShouldBe(leader);
    }

    private async Task HostAllControllersAsync()
    {
        string unread = Cluster.File("authority");
        await File.WriteAllTextAsync(unread, "");
        await HostOperatorAsync(
            services =>
            {
                // It otherwise runs only without --csi.
                services.AddSingleton<IControllerSource, FormerClaims>();
                bugs.Install(services);
            },
            "--leader-elect=true", LeaderLease, "--csi=true", "--free-pods-of-lost-nodes=true", "--drain-guard=guard",
            "--keeper-daemon-set=keeper", "--vm-image=colo-vm:1", $"--signing-certificate-file={unread}", $"--signing-key-file={unread}");
    }

    private async Task FailOverAsync(PlantedBugs.Bug bug, string from, string to)
    {
        bugs.Plant(bug);
        await Cluster.AnnotateAsync(Broken, $"example.com/bug={bug}");
        foreach (string victim in MinorControllers.Append(Broken))
        {
            await Eventually.TrueAsync(() => bugs.HasHit(victim), $"{victim} meets the bug {bug}");
        }

        await Cluster[from].KillAsync();
        await Cluster.StatusIsAsync(VolumeName, "currentPrimary", Cluster.Node(to));
        await Cluster.PhaseAsync(VolumeName, "Degraded");
        await using GuestWriter guest = StartGuest();
        await guest.WaitForWritesAsync(1, $"{to} serves the volume");
    }

    private async Task<string> LeaderAsync()
    {
        string path = $"/apis/coordination.k8s.io/v1/namespaces/{Cluster.Namespace}/leases/{LeaderElection.LeaseName}";
        JsonNode lease = (await Cluster.Server.SendAsync(HttpMethod.Get, path)).Body["spec"]!;
        return $"{lease["holderIdentity"]} since {lease["acquireTime"]}";
    }
}
