using System.Globalization;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>A scenario's VM, with the guest of eng/vm-guest on two volumes. Disposing it deletes the VM and the volumes.</summary>
/// <param name="first">The node on which the VM boots.</param>
/// <param name="second">The initial node of the volumes' secondaries.</param>
internal sealed class Vm(KubeCluster cluster, Node first, Node second) : IAsyncDisposable
{
    /// <summary>Must match tests/cluster/lib.sh.</summary>
    public const string Bridge = "br-vm";
    private const string ImageAddress = "10.88.0.1:8077";

    /// <summary>An emulated guest boots slowly while two cores also run the cluster.</summary>
    private static readonly TimeSpan BootTimeout = 2 * Poll.StepTimeout;

    private static readonly string[] Disks = ["boot", "data"];

    private readonly TempDirectory files = new();
    private RunningTool? imageServer;

    public string Name { get; } = Measurements.ObjectName;

    public Node First => first;

    public Node Second => second;

    public Node Third => cluster.Nodes.Single(node => node != first && node != second);

    /// <param name="spec">One more line of the spec.</param>
    public Task ApplyAsync(ProtectionMode mode, string spec = "") => cluster.Kubectl.ApplyAsync(
        $$"""
        apiVersion: colo.dev/v1alpha1
        kind: ProtectedVirtualMachine
        metadata: {name: {{Name}}, namespace: default}
        spec:
          memory: 128Mi
          {{spec}}
          disks: [{name: boot, volume: {{Name}}-boot}, {name: data, volume: {{Name}}-data}]
          networks: [{name: lan, bridge: {{Bridge}}, mac: "52:54:00:77:00:10"}]
          protection: {mode: {{mode}}}
        """);

    /// <summary>The agents download the images, so the VM cannot boot from a disk that is still empty.</summary>
    public async Task ApplyVolumesAsync(string guestAddress = "", int replicas = 2)
    {
        string make = Path.Combine(Built.Repository, "eng", "vm-guest", "make.sh");
        (await Tool.RunAsync("env", $"GUEST_ADDRESS={guestAddress}", make, files.Path)).EnsureSuccess();
        imageServer = RunningTool.Start("busybox", ["httpd", "-f", "-p", ImageAddress, "-h", files.Path]);
        await cluster.Kubectl.ApplyAsync(string.Join("\n---\n", Disks.Select(disk =>
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ReplicatedVolume
            metadata: {name: {{Name}}-{{disk}}, namespace: default}
            spec:
              size: 32Mi
              replicas: {{replicas}}
              source:
                url: http://{{ImageAddress}}/{{disk}}.img
                checksum: "{{ImageServer.ChecksumOfFile(files.File(disk + ".img"))}}"
              failover: {replaceAfter: {{30 * ClusterSettings.Patience}}s, heartbeatTimeout: {{3 * ClusterSettings.Patience}}s}
              placement: {primaryNode: {{first.Name}}, secondaryNode: {{second.Name}}}
            """)));
    }

    public async Task<VmStatus> StatusAsync() =>
        (await cluster.Kubectl.JsonAsync("get", "pvm", Name))["status"]?.Deserialize<VmStatus>(VolumeDocument.JsonOptions) ?? new();

    public async Task<VmStatus> WaitAsync(string what, Func<VmStatus, bool> holds)
    {
        VmStatus status = new();
        await Poll.UntilAsync(
            $"{Name}: {what}", async () => holds(status = await StatusAsync()) ? null : $"{status.Phase}: {status.Message}", BootTimeout);
        return status;
    }

    /// <param name="secondary">Null in mode Restart.</param>
    public Task<VmStatus> WaitProtectedAsync(Node primary, Node? secondary) => WaitAsync(
        $"Protected on {primary.Name} and {secondary?.Name}",
        s => s.Phase == VmPhase.Protected && s.Record.Primary?.Node == primary.Name && s.Record.Secondary?.Node == secondary?.Name);

    public Task<VmStatus> WaitRunsOnAsync(Node node) =>
        WaitAsync($"runs on {node.Name}", s => s.Record.Failover is null && s.Record.Primary?.Node == node.Name);

    /// <summary>Waits until the guest answers. Returns the ID of its current boot.</summary>
    public async Task<string> BootIdAsync()
    {
        string? id = null;
        await Poll.UntilAsync(
            $"{Name} answers", async () => (id = await RecordClient.AskAsync("boot")) is null ? "silence" : null, BootTimeout);
        return id!;
    }

    /// <summary>Shuts the guest down. Then checks that its filesystem is clean and has each acknowledged record once, in order.</summary>
    public async Task VerifyAsync(RecordClient client)
    {
        await client.DisposeAsync();
        await cluster.Kubectl.OutputAsync("patch", "pvm", Name, "--type=merge", "-p", """{"spec": {"running": false}}""");
        await WaitAsync("Stopped", s => s.Phase == VmPhase.Stopped);

        JsonNode volume = await cluster.Kubectl.JsonAsync("get", "rvol", $"{Name}-data");
        Node node = cluster.NodeOf((string)volume["status"]!["currentPrimary"]!);
        string copy = files.File("after.img");
        File.Copy(node.PathOf($"/var/lib/colo/default/{volume["metadata"]!["uid"]}/disk.raw"), copy);
        await Tool.RunAsync("/sbin/e2fsck", "-p", "-E", "journal_only", copy);
        (await Tool.RunAsync("/sbin/e2fsck", "-fn", copy)).EnsureSuccess();
        string[] stored = (await Tool.RunAsync("/sbin/debugfs", "-R", $"cat {RecordClient.FileName}", copy)).EnsureSuccess()
            .Split('\n', StringSplitOptions.RemoveEmptyEntries);

        // The guest may have stored one more record, whose answer the client did not get.
        stored.Length.ShouldBeInRange(client.Acknowledged, client.Acknowledged + 1);
        stored.ShouldBe(Enumerable.Range(0, stored.Length).Select(RecordClient.Record));
        Measurements.Add(string.Create(CultureInfo.InvariantCulture, $"{client.Acknowledged} records verified on {node.Name}"));
    }

    public async ValueTask DisposeAsync()
    {
        await (imageServer?.DisposeAsync() ?? ValueTask.CompletedTask);
        files.Dispose();
        string[] objects = [$"pvm/{Name}", .. Disks.Select(disk => $"rvol/{Name}-{disk}")];
        await Poll.UntilAsync(
            "the policy has seen that the VM is being deleted",
            async () => await cluster.Kubectl.RunAsync(["delete", "--wait=false", "--ignore-not-found", .. objects])
                is { ExitCode: not 0 } refused ? refused.Error : null);
        await Poll.UntilAsync(
            $"{Name} and its volumes are deleted",
            async () => await cluster.Kubectl.OutputAsync(["get", "--ignore-not-found", .. objects]) is [_, ..] left ? left : null);
        foreach (Node node in cluster.Nodes)
        {
            await Poll.UntilAsync(
                $"no QEMU runs on {node.Name}", async () => await node.PidsAsync("qemu-system") is [] ? null : "one runs");
        }
    }
}
