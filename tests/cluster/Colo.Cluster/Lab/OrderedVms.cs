using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>One VM on each node, with the guest of eng/vm-guest. They start in the order of <see cref="Names"/>.</summary>
/// <remarks>The second one has three copies.</remarks>
internal sealed class OrderedVms(KubeCluster cluster) : IAsyncDisposable
{
    public static readonly string[] Names = ["site-dc", "site-db", "site-web"];

    private const string ImageAddress = "10.88.0.1:8077";
    private static readonly string[] Disks = ["boot", "data"];

    private readonly TempDirectory files = new();
    private RunningTool? imageServer;

    public async Task ApplyAsync()
    {
        imageServer = RunningTool.Start("busybox", ["httpd", "-f", "-p", ImageAddress, "-h", files.Path]);
        foreach ((int i, string name) in Names.Index())
        {
            string make = Path.Combine(Built.Repository, "eng", "vm-guest", "make.sh");
            (await Tool.RunAsync("env", $"GUEST_ADDRESS={AddressOf(name)}/24", make, files.File(name))).EnsureSuccess();
            await cluster.Kubectl.ApplyAsync(string.Concat(Disks.Select(disk =>
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ReplicatedVolume
                metadata: {name: {{name}}-{{disk}}, namespace: default}
                spec:
                  size: 32Mi
                  replicas: {{(i == 1 ? 3 : 2)}}
                  source:
                    url: http://{{ImageAddress}}/{{name}}/{{disk}}.img
                    checksum: "{{ImageServer.ChecksumOfFile(files.File($"{name}/{disk}.img"))}}"
                  placement: {primaryNode: {{cluster.Nodes[i].Name}}, secondaryNode: {{cluster.Nodes[(i + 1) % Names.Length].Name}}}
                ---

                """)) +
                $$"""
                apiVersion: colo.dev/v1alpha1
                kind: ProtectedVirtualMachine
                metadata: {name: {{name}}, namespace: default}
                spec:
                  memory: 128Mi
                  startOrder: {{i + 1}}
                  startTimeout: 1s
                  disks: [{name: boot, volume: {{name}}-boot}, {name: data, volume: {{name}}-data}]
                  networks: [{name: lan, bridge: {{Vm.Bridge}}}]
                """);
        }
    }

    /// <summary>The guests have no agent, so each later one waits this long. The first boot does not need to.</summary>
    public Task DelayStartsAsync() =>
        cluster.Kubectl.OutputAsync(["patch", "pvm", .. Names, "--type=merge", "-p", """{"spec": {"startTimeout": "40s"}}"""]);

    public async Task<VmStatus> StatusAsync(string name) =>
        (await cluster.Kubectl.JsonAsync("get", "pvm", name))["status"]?.Deserialize<VmStatus>(VolumeDocument.JsonOptions) ?? new();

    public async Task WaitProtectedAsync(string name)
    {
        await Poll.UntilAsync(
            $"{name} is Protected",
            async () => await StatusAsync(name) is { Phase: not VmPhase.Protected } status ? status.Message : null,
            3 * Poll.StepTimeout);
        await cluster.Kubectl.OutputAsync(["wait", "--for=condition=FullyReplicated", .. Disks.Select(disk => $"rvol/{name}-{disk}")]);
    }

    /// <summary>Waits until the guest has run the command, and returns its output, which must not be empty.</summary>
    public static async Task<string> RunAsync(string name, string command)
    {
        string output = "";
        string script = $"exec 3<>/dev/tcp/{AddressOf(name)}/{RecordClient.Port} && echo 'run {command}' >&3 && head -n 1 <&3";
        await Poll.UntilAsync(
            $"{name} answers",
            async () => (output = (await Tool.RunAsync("timeout", "5", "bash", "-c", script)).Output.Trim()).Length > 0 ? null : "silence",
            3 * Poll.StepTimeout);
        return output;
    }

    public async Task RequireInSyncAsync(string name)
    {
        foreach (string disk in Disks)
        {
            JsonNode volume = await cluster.Kubectl.JsonAsync("get", "rvol", $"{name}-{disk}");
            ((string?)volume["status"]!["secondaryState"]).ShouldBe("InSync", $"{name}-{disk}");
            volume["status"]!["otherSecondaries"]?.AsArray().ShouldAllBe(copy => (string?)copy!["state"] == "InSync", $"{name}-{disk}");
        }
    }

    /// <summary>Both copies of the data disk are equal, and the guest has unmounted its filesystem.</summary>
    public async Task RequireCleanAsync(string name)
    {
        JsonNode volume = await cluster.Kubectl.JsonAsync("get", "rvol", $"{name}-data");
        string[] copies = [CopyOn("currentPrimary"), CopyOn("currentSecondary")];
        (await Tool.RunAsync("cmp", copies)).EnsureSuccess();
        (await Tool.RunAsync("/sbin/dumpe2fs", "-h", copies[0])).EnsureSuccess().ShouldNotContain("needs_recovery", customMessage: name);

        string CopyOn(string field) =>
            cluster.NodeOf((string)volume["status"]![field]!).OnDisk($"/var/lib/colo/default/{volume["metadata"]!["uid"]}/disk.raw");
    }

    public async ValueTask DisposeAsync()
    {
        await (imageServer?.DisposeAsync() ?? ValueTask.CompletedTask);
        files.Dispose();
        await KubeCluster.ColoctlAsync("site", "start");
        await cluster.Kubectl.OutputAsync(["delete", "--ignore-not-found", "pvm", .. Names]);
        await cluster.Kubectl.OutputAsync(
            ["delete", "--ignore-not-found", "rvol", .. Names.SelectMany(_ => Disks, (vm, disk) => $"{vm}-{disk}")]);
    }

    private static string AddressOf(string name) => $"10.77.0.{11 + Array.IndexOf(Names, name)}";
}
