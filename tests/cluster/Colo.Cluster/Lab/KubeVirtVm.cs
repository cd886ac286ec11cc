using System.Diagnostics;
using System.Net;
using System.Text.Json.Nodes;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>The VirtualMachine of docs/kubevirt.md, with the guest of eng/vm-guest and a second claim for the guest's records.</summary>
internal sealed class KubeVirtVm(KubeCluster cluster) : IAsyncDisposable
{
    private const string DataDisk = """{"name": "data", "disk": {"bus": "virtio"} }""";

    /// <summary>Shorter than the five minutes after which KubeVirt gives up on a node by itself.</summary>
    private static readonly TimeSpan StepTimeout = 2 * Poll.StepTimeout;
    private static readonly TimeSpan InstallTimeout = TimeSpan.FromMinutes(15);

    /// <summary>A node that was cut off remembers the names of its VMs.</summary>
    private readonly string name = $"vm-{Guid.NewGuid().ToString("N")[..8]}";
    private readonly ImageServer images = new(IPAddress.Parse("10.88.0.1"));
    private readonly List<KubeVirtWriter> writers = [];
    private Claim[] claims = [];
    private string instanceUid = "";
    private string? bootId;

    /// <summary>Has KubeVirt's manifest and images. eng/e2e-kubevirt.sh sets it.</summary>
    public static string? Folder => Environment.GetEnvironmentVariable("COLO_KUBEVIRT");

    public Node Node { get; private set; } = null!;

    /// <summary>Returns when the guest stores records and its volumes are Protected.</summary>
    public async Task StartAsync(bool hotplugsData = false)
    {
        (await Tool.RunAsync(Path.Combine(Built.Repository, "tests", "cluster", "kubevirt.sh"), [Folder!], InstallTimeout)).EnsureSuccess();
        await Poll.UntilAsync("KubeVirt runs on all nodes", async () =>
            await cluster.Kubectl.RunAsync("-n", "kubevirt", "rollout", "status", "daemonset/virt-handler", "--timeout=10s")
                is { ExitCode: not 0 } failed ? failed.Output : null);
        long start = Stopwatch.GetTimestamp();
        await ApplyAsync(hotplugsData);
        await WaitForNewInstanceAsync();
        if (hotplugsData)
        {
            // This is the request of `virtctl addvolume --persist`.
            string path = $"/apis/subresources.kubevirt.io/v1/namespaces/default/virtualmachines/{name}/addvolume";
            string source = $$"""{"persistentVolumeClaim": {"claimName": "{{name}}-data", "hotpluggable": true} }""";
            string body = $$"""{"name": "data", "disk": {{DataDisk}}, "volumeSource": {{source}} }""";
            (await cluster.Kubectl.RunWithInputAsync(body, "replace", "--raw", path, "-f", "-")).EnsureSuccess();
        }

        await ContinueAsync("first answer after", start);
        await WaitProtectedAsync();
    }

    /// <summary>Injects a fault under writes. The guest must boot again and have every acknowledged record.</summary>
    public async Task RestartsAfterAsync(Func<Task> fault)
    {
        string? formerBoot = bootId;
        long start = Stopwatch.GetTimestamp();
        await fault();
        await WaitForNewInstanceAsync();
        Measurements.Add("Running again after", Stopwatch.GetElapsedTime(start));
        await ContinueAsync("answers after", start);
        bootId.ShouldNotBe(formerBoot);
    }

    /// <summary>Migrates to the other one of the VM's two nodes, under writes.</summary>
    public async Task MigrateAsync()
    {
        (Node source, string? formerBoot, long start) = (Node, bootId, Stopwatch.GetTimestamp());
        string migration = FormattableString.Invariant($"{name}-{writers.Count}");
        await cluster.Kubectl.ApplyAsync(
            $$"""
            apiVersion: kubevirt.io/v1
            kind: VirtualMachineInstanceMigration
            metadata: {name: {{migration}}}
            spec: {vmiName: {{name}}}
            """);
        await WaitAsync($"vmim/{migration}", "{.status.phase}", phase => phase == "Succeeded");
        await ContinueAsync("migrated in", start);
        Node.ShouldNotBe(source);
        bootId.ShouldBe(formerBoot);
        await Poll.UntilAsync("the source's pod has ended", async () => await LaunchersOnAsync(source) is ["Succeeded"] ? null : "it runs");
        await WaitProtectedAsync();
    }

    /// <summary>The phases of the VM's virt-launcher pods on a node.</summary>
    public async Task<string[]> LaunchersOnAsync(Node node) => (await cluster.Kubectl.OutputAsync(
        "get", "pods", "-l", $"kubevirt.io/created-by={instanceUid}", "--field-selector", $"spec.nodeName={node.Name}",
        "-o", "jsonpath={.items[*].status.phase}")).Split(' ', StringSplitOptions.RemoveEmptyEntries | StringSplitOptions.TrimEntries);

    public Task WaitMigratableAsync() =>
        WaitAsync($"vmi/{name}", """{.status.conditions[?(@.type=="LiveMigratable")].status}""", status => status == "True");

    public async ValueTask DisposeAsync()
    {
        await Task.WhenAll(writers.Select(writer => writer.DisposeAsync().AsTask()));
        await images.DisposeAsync();
        if (claims.Length > 0)
        {
            await cluster.Kubectl.OutputAsync(
                ["delete", "--wait=false", "--ignore-not-found", $"vm/{name}", .. claims.Select(claim => $"imagesource/{claim.Name}")]);
            await Task.WhenAll(claims.Select(claim => claim.DisposeAsync().AsTask()));
        }
    }

    private async Task ApplyAsync(bool hotplugsData)
    {
        // These are the addresses of KubeVirt's masquerade binding.
        using TempDirectory files = new();
        (await Tool.RunAsync(
            "env", "GUEST_ADDRESS=10.0.2.2/24", "GUEST_ARGUMENTS=gateway=10.0.2.1 hotplug=1",
            Path.Combine(Built.Repository, "eng", "vm-guest", "make.sh"), files.Path)).EnsureSuccess();
        string page = await File.ReadAllTextAsync(Path.Combine(Built.Repository, "docs", "kubevirt.md"));
        string[] documents = page.Split("```yaml\n")[1].Split("```")[0].Split("---\n");
        claims = [new(cluster, $"{name}-root"), new(cluster, $"{name}-data")];
        foreach ((Claim claim, string image) in claims.Zip(["boot.img", "data.img"]))
        {
            string url = images.Add(image, await File.ReadAllBytesAsync(files.File(image)));
            await cluster.Kubectl.ApplyAsync(string.Join("---\n", documents[..^1])
                .Replace("erp-root", claim.Name, StringComparison.Ordinal)
                .Replace("10Gi", "32Mi", StringComparison.Ordinal)
                .Replace("https://images.example.com/debian.qcow2", url, StringComparison.Ordinal));
        }

        JsonNode vm = JsonNode.Parse((await cluster.Kubectl.RunWithInputAsync(
            documents[^1].Replace("erp", name, StringComparison.Ordinal), "create", "--dry-run=client", "-o", "json", "-f", "-"))
            .EnsureSuccess())!;
        JsonNode spec = vm["spec"]!["template"]!["spec"]!;
        spec["domain"]!["memory"]!["guest"] = "160Mi";
        spec["affinity"] = JsonNode.Parse("""
            {"nodeAffinity": {"requiredDuringSchedulingIgnoredDuringExecution": {"nodeSelectorTerms": [
              {"matchExpressions": [{"key": "node-role.kubernetes.io/control-plane", "operator": "DoesNotExist"}]}]}}}
            """);
        if (!hotplugsData)
        {
            spec["domain"]!["devices"]!["disks"]!.AsArray().Add(JsonNode.Parse(DataDisk));
            spec["volumes"]!.AsArray().Add(
                JsonNode.Parse($$"""{"name": "data", "persistentVolumeClaim": {"claimName": "{{name}}-data"} }"""));
        }

        await cluster.Kubectl.ApplyAsync(vm.ToJsonString());
    }

    private async Task WaitForNewInstanceAsync() => instanceUid = (await WaitAsync(
        $"vmi/{name}", "{.metadata.uid} {.status.phase}", now => now.Split(' ') is [var uid, "Running"] && uid != instanceUid))
        .Split(' ')[0];

    /// <summary>Connects to the VM's current pod, starts writing, and verifies all earlier records.</summary>
    private async Task ContinueAsync(string measurement, long start)
    {
        Node = cluster.NodeOf(await WaitAsync($"vmi/{name}", "{.status.nodeName}", node => node.Length > 0));
        KubeVirtWriter writer = new((await cluster.Kubectl.OutputAsync(
            "get", "pods", "-l", $"kubevirt.io/created-by={instanceUid}", "-o", "jsonpath={.items[0].status.podIP}",
            "--field-selector", $"spec.nodeName={Node.Name},status.phase=Running")).Trim());
        KubeVirtWriter[] earlier = [.. writers];
        writers.Add(writer);
        await Poll.UntilAsync(
            "the guest answers", async () => (bootId = await writer.AskAsync("boot")) is null ? "silence" : null, StepTimeout);
        Measurements.Add(measurement, Stopwatch.GetElapsedTime(start));
        await writer.StartAsync();
        foreach (KubeVirtWriter former in earlier)
        {
            await former.VerifyAsync(writer);
        }

        if (earlier.Length > 0)
        {
            Measurements.Add(FormattableString.Invariant($"{earlier.Sum(w => w.Acknowledged)} records verified on {Node.Name}"));
        }
    }

    private Task WaitProtectedAsync() => Task.WhenAll(claims.Select(claim => claim.WaitBoundAsync()));

    private async Task<string> WaitAsync(string resource, string fields, Func<string, bool> holds)
    {
        string now = "";
        await Poll.UntilAsync(
            $"{resource}: {fields}",
            async () => holds(now = (await cluster.Kubectl.RunAsync("get", resource, "-o", $"jsonpath={fields}")).Output.Trim())
                ? null : now,
            StepTimeout);
        return now;
    }
}
