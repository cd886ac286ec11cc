using Colo.Contracts;
using Colo.Operator.Tests.Backups;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Operator.Tests.Drills;

/// <summary>One cluster plays both sites in turn. It backs its workloads up and loses them, and then follows those backups.</summary>
public abstract class DrillClusterTest(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    protected override IReadOnlyList<string> MoreOperatorArguments => ["--vm-image=colo-vm:1", "--vm-accelerator=tcg", "--csi=true"];

    protected override async Task InstallAsync()
    {
        foreach (string plural in new[] { ProtectedVirtualMachine.Plural, Standby.Plural })
        {
            await KubectlAsync("apply", "--server-side", "-f", Path.Combine(Built.Repository, "crds", $"colo.dev_{plural}.yaml"));
            await KubectlAsync("wait", "--for=condition=Established", $"crd/{plural}.colo.dev");
        }

        await Cluster.InstallAsync(
            ["rbac-operator.yaml", "rbac-vm.yaml", "vm-services.yaml", "drill.yaml"],
            "--set", "vm.enabled=true", "--set", $"backup.targets.{Target}.bucket=any", "--set", $"backup.targets.{Target}.secret=any");
    }

    protected Task<string> KubectlAsync(params string[] arguments) => Cluster.Admin.OutputAsync(arguments);

    /// <summary>Creates a volume with the content of a file.</summary>
    protected async Task FillAsync(string space, string name, string image)
    {
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: {{name}}, namespace: {{space}} }
            spec: {size: "{{new FileInfo(image).Length}}" }
            """);
        await KubectlAsync("-n", space, "wait", "--for=jsonpath={.status.phase}=Protected", $"rvol/{name}", "--timeout=60s");
        string uri = await KubectlAsync("-n", space, "get", $"rvol/{name}", "-o=jsonpath={.status.endpoint.uri}");
        (await Tool.RunAsync("qemu-img", "convert", "-n", "--target-is-zero", "-f", "raw", "-O", "raw", image, uri.Trim())).EnsureSuccess();
    }

    /// <summary>Deletes all but the backups, and applies the Standby.</summary>
    protected async Task LoseSiteAndFollowAsync(string space, string drill)
    {
        const string Snapshots = "replicatedvolumesnapshots";
        await KubectlAsync("-n", space, "wait", "--for=jsonpath={.status.phase}=Ready", Snapshots, "--all", "--timeout=60s");
        await KubectlAsync("-n", space, "annotate", Snapshots, "--all", "colo.dev/keep-backup=true");
        await KubectlAsync("-n", space, "delete", $"pvm,{Snapshots},rvol", "--all");
        await Cluster.Admin.ApplyAsync(
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: Standby
            metadata: {name: site, namespace: {{Cluster.Namespace}} }
            spec: {target: {{Target}}, drill: { {{drill}} } }
            """);
    }

    protected async Task<StandbyStatus> StandbyAsync(Predicate<StandbyStatus> holds, string what)
    {
        string path = $"/apis/colo.dev/v1alpha1/namespaces/{Cluster.Namespace}/standbys/site";
        StandbyStatus? seen = null;
        try
        {
            await Eventually.TrueAsync(
                async () => (await Cluster.Server.SendAsync(HttpMethod.Get, path)).Body["status"] is { } status
                    && holds(seen = VolumeDocument.FromJson<StandbyStatus>(status.ToJsonString())),
                what);
            return seen!;
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{VolumeDocument.ToJson(seen)}", e);
        }
    }

    protected Task<ToolResult> DrillAsync(params string[] arguments) =>
        ColoAsync(["standby", "drill", $"--operator-namespace={Cluster.Namespace}", .. arguments]);
}
