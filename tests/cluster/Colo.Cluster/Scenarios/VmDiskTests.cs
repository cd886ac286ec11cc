using Colo.Cluster.Lab;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Scenarios;

/// <summary>The operator creates and places the volumes of a Linux guest.</summary>
public sealed class VmDiskTests(KubeCluster cluster) : Scenario(cluster)
{
    /// <summary>The address of the host in tests/cluster/lib.sh.</summary>
    private const string ImageAddress = "10.88.0.1:8077";

    [Fact]
    public async Task Vm_from_one_manifest_keeps_its_disks()
    {
        using TempDirectory files = new();
        (await Tool.RunAsync(Path.Combine(Built.Repository, "eng", "vm-guest", "make.sh"), files.Path)).EnsureSuccess();
        await using RunningTool server = RunningTool.Start("busybox", ["httpd", "-f", "-p", ImageAddress, "-h", files.Path]);
        Vm vm = await VmAsync();
        await ApplyAsync(vm, files, dataSize: "32Mi");
        await vm.WaitAsync("Protected", s => s.Phase == VmPhase.Protected);
        string firstBoot = await vm.BootIdAsync();
        await using RecordClient client = new();
        await client.WaitForRecordsAsync();

        await ApplyAsync(vm, files, dataSize: "48Mi");
        await Poll.UntilAsync("the disk has grown", async () => await StatusAsync(vm, "size") is ["32Mi", "48Mi"] ? null : "not yet");
        await client.WaitForRecordsAsync();

        string leaving = (await StatusAsync(vm, "currentSecondary")).Distinct(StringComparer.Ordinal).ShouldHaveSingleItem();
        await Cluster.Kubectl.OutputAsync("label", "node", leaving, "colo.dev/excluded=true");
        try
        {
            await Poll.UntilAsync(
                $"both disks have left {leaving}",
                async () => await StatusAsync(vm, "currentSecondary") is [var boot, var data] && boot == data && boot != leaving
                    && await StatusAsync(vm, "phase") is ["Protected", "Protected"] ? null : "not yet");
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("label", "node", leaving, "colo.dev/excluded-");
        }

        await client.WaitForRecordsAsync();
        await Cluster.Kubectl.OutputAsync("delete", "pvm", vm.Name, "--wait=false");
        await Poll.UntilAsync(
            "the VM is gone",
            async () => await Cluster.Kubectl.OutputAsync("get", "pvm", vm.Name, "--ignore-not-found") is [_, ..] left ? left : null,
            2 * Poll.StepTimeout);
        await ApplyAsync(vm, files, dataSize: "48Mi");
        (await vm.BootIdAsync()).ShouldNotBe(firstBoot);
        await vm.VerifyAsync(client);
    }

    /// <summary>A field of both volumes, the boot disk's first.</summary>
    private async Task<string[]> StatusAsync(Vm vm, string field) => (await Cluster.Kubectl.OutputAsync(
        "get", "rvol", "-l", $"{VmVolumes.VmLabel}={vm.Name}", "-o", $"jsonpath={{.items[*].status.{field}}}")).Trim().Split(' ');

    private static string SourceOf(TempDirectory files, string image) =>
        $"{{url: 'http://{ImageAddress}/{image}', checksum: '{ImageServer.ChecksumOfFile(files.File(image))}'}}";

    private Task ApplyAsync(Vm vm, TempDirectory files, string dataSize) => Cluster.Kubectl.ApplyAsync(
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ProtectedVirtualMachine
        metadata: {name: {{vm.Name}}, namespace: default}
        spec:
          memory: 128Mi
          disks:
            - {name: boot, source: {{SourceOf(files, "boot.img")}}, size: 32Mi}
            - {name: data, source: {{SourceOf(files, "data.img")}}, size: {{dataSize}}}
          networks: [{name: lan, bridge: {{Vm.Bridge}}, mac: "52:54:00:77:00:10"}]
        """);
}
