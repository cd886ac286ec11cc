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
    private readonly List<string> snapshotObjects = [];
    private Claim[] claims = [];
    private Claim[] restoredClaims = [];
    private string instanceUid = "";
    private string? bootId;

    /// <summary>Has KubeVirt's manifest and images. eng/e2e-kubevirt.sh sets it.</summary>
    public static string? Folder => Environment.GetEnvironmentVariable("COLO_KUBEVIRT");

    public Node Node { get; private set; } = null!;

    /// <summary>The writer that started last.</summary>
    public KubeVirtWriter Writer => writers[^1];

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

    /// <summary>Applies the page's VirtualMachineSnapshot. Returns its included volumes when it is ready.</summary>
    public async Task<string[]> SnapshotAsync()
    {
        await WaitAsync($"vm/{name}", "{.status.volumeSnapshotStatuses[*].enabled}", enabled => enabled == "true true");
        long start = Stopwatch.GetTimestamp();
        string snapshot = await CreateAsync("VirtualMachineSnapshot");
        await WaitAsync(snapshot, "{.status.readyToUse} {.status.error.message}", ready => ready == "true");
        Measurements.Add("snapshot ready after", Stopwatch.GetElapsedTime(start));
        return await WordsAsync(snapshot, "{.status.snapshotVolumes.includedVolumes[*]}");
    }

    /// <summary>Stops the VM and applies the page's VirtualMachineRestore. Returns when the guest writes to new volumes.</summary>
    public async Task RestoreAsync()
    {
        await SetRunStrategyAsync("Halted");
        await Poll.UntilAsync("the VM has stopped", async () =>
            (await cluster.Kubectl.OutputAsync("get", "vmi", name, "--ignore-not-found", "-o", "name")).Trim() is { Length: > 0 } instance
                ? instance : null);

        long start = Stopwatch.GetTimestamp();
        string restore = await CreateAsync("VirtualMachineRestore");
        string[] restored = (await WaitAsync(restore, "{.status.restores[*].persistentVolumeClaim}", names => names.Length > 0)).Split(' ');
        restoredClaims = [.. restored.Select(claim => new Claim(cluster, claim))];
        await WaitAsync(restore, "{.status.complete} {.status.conditions[*].reason}", now => now.Split(' ')[0] == "true");
        Measurements.Add("restore complete after", Stopwatch.GetElapsedTime(start));
        restored.Intersect(claims.Select(claim => claim.Name)).ShouldBeEmpty();
        (await WordsAsync($"vm/{name}", "{.spec.template.spec.volumes[*].persistentVolumeClaim.claimName}"))
            .ShouldBe(restored, ignoreOrder: true);
        (await cluster.Kubectl.OutputAsync(["get", "pvc", .. restored, "-o", "jsonpath={..ownerReferences}"])).Trim().ShouldBeEmpty();

        await SetRunStrategyAsync("Always");
        await WaitForNewInstanceAsync();
        await ConnectAsync("answers after", start);
        await WaitProtectedAsync();
    }

    /// <summary>Starts another writer on the VM's current pod. Returns when the guest has stored some of its records.</summary>
    public async Task<KubeVirtWriter> AddWriterAsync()
    {
        KubeVirtWriter writer = await NewWriterAsync();
        await writer.StartAsync();
        return writer;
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
            // A volume outlives its claim while it has snapshots, so the claims' check for leftovers covers the snapshots too.
            string[] objects = [.. snapshotObjects, $"vm/{name}", .. claims.Select(claim => $"imagesource/{claim.Name}")];
            await cluster.Kubectl.OutputAsync(["delete", "--wait=false", "--ignore-not-found", .. objects]);
            await Task.WhenAll(claims.Concat(restoredClaims).Select(claim => claim.DisposeAsync().AsTask()));
        }
    }

    /// <summary>The YAML block of docs/kubevirt.md that has an object of this kind.</summary>
    private static async Task<string> ManifestAsync(string kind) =>
        (await File.ReadAllTextAsync(Path.Combine(Built.Repository, "docs", "kubevirt.md")))
            .Split("```yaml\n")[1..].Select(rest => rest.Split("```")[0])
            .Single(block => block.Contains($"\nkind: {kind}\n", StringComparison.Ordinal));

    private async Task ApplyAsync(bool hotplugsData)
    {
        // These are the addresses of KubeVirt's masquerade binding.
        using TempDirectory files = new();
        (await Tool.RunAsync(
            "env", "GUEST_ADDRESS=10.0.2.2/24", "GUEST_ARGUMENTS=gateway=10.0.2.1 hotplug=1",
            Path.Combine(Built.Repository, "eng", "vm-guest", "make.sh"), files.Path)).EnsureSuccess();
        string[] documents = (await ManifestAsync("VirtualMachine")).Split("---\n");
        claims = [new(cluster, $"{name}-root"), new(cluster, $"{name}-data")];
        foreach ((Claim claim, string image) in claims.Zip(["boot.img", "data.img"]))
        {
            string url = images.Add(image, await File.ReadAllBytesAsync(files.File(image)));
            string source = $"'{url}', checksum: '{ImageServer.ChecksumOfFile(files.File(image))}'";
            await cluster.Kubectl.ApplyAsync(string.Join("---\n", documents[..^1])
                .Replace("erp-root", claim.Name, StringComparison.Ordinal)
                .Replace("10Gi", "32Mi", StringComparison.Ordinal)
                .Replace("\"https://images.example.com/debian.qcow2\"", source, StringComparison.Ordinal));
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

    /// <returns>The new object as TYPE/NAME.</returns>
    private async Task<string> CreateAsync(string kind)
    {
        string manifest = (await ManifestAsync(kind)).Replace("erp", name, StringComparison.Ordinal);
        string created = (await cluster.Kubectl.RunWithInputAsync(manifest, "create", "-o", "name", "-f", "-")).EnsureSuccess().Trim();
        snapshotObjects.Add(created);
        return created;
    }

    private Task<string> SetRunStrategyAsync(string strategy) =>
        cluster.Kubectl.OutputAsync("patch", "vm", name, "--type=merge", "-p", $$"""{"spec": {"runStrategy": "{{strategy}}"} }""");

    private async Task WaitForNewInstanceAsync() => instanceUid = (await WaitAsync(
        $"vmi/{name}", "{.metadata.uid} {.status.phase}", now => now.Split(' ') is [var uid, "Running"] && uid != instanceUid))
        .Split(' ')[0];

    /// <summary>Connects to the VM's current pod, starts writing, and verifies all earlier records.</summary>
    private async Task ContinueAsync(string measurement, long start)
    {
        KubeVirtWriter[] earlier = [.. writers];
        await ConnectAsync(measurement, start);
        foreach (KubeVirtWriter former in earlier)
        {
            await former.VerifyAsync(Writer);
        }

        if (earlier.Length > 0)
        {
            Measurements.Add(FormattableString.Invariant($"{earlier.Sum(w => w.Acknowledged)} records verified on {Node.Name}"));
        }
    }

    private async Task ConnectAsync(string measurement, long start)
    {
        Node = cluster.NodeOf(await WaitAsync($"vmi/{name}", "{.status.nodeName}", node => node.Length > 0));
        KubeVirtWriter writer = await NewWriterAsync();
        await Poll.UntilAsync(
            "the guest answers", async () => (bootId = await writer.AskAsync("boot")) is null ? "silence" : null, StepTimeout);
        Measurements.Add(measurement, Stopwatch.GetElapsedTime(start));
        await writer.StartAsync();
    }

    private async Task<KubeVirtWriter> NewWriterAsync()
    {
        writers.Add(new((await cluster.Kubectl.OutputAsync(
            "get", "pods", "-l", $"kubevirt.io/created-by={instanceUid}", "-o", "jsonpath={.items[0].status.podIP}",
            "--field-selector", $"spec.nodeName={Node.Name},status.phase=Running")).Trim()));
        return Writer;
    }

    private Task WaitProtectedAsync() => Task.WhenAll(claims.Concat(restoredClaims).Select(claim => claim.WaitBoundAsync()));

    private async Task<string[]> WordsAsync(string resource, string fields) =>
        (await cluster.Kubectl.OutputAsync("get", resource, "-o", $"jsonpath={fields}")).Trim().Split(' ');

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
