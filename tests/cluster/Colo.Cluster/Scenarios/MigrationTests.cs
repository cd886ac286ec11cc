using System.Net.Sockets;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cluster.Lab;
using Colo.Testing;
using Colo.Testing.Qemu;

namespace Colo.Cluster.Scenarios;

/// <summary>
/// Live migration as KubeVirt does it: a pod with QEMU on each of two nodes, and one ReadWriteMany Block claim. A Linux guest writes files
/// all the time, and verifies them at the end.
/// </summary>
public sealed class MigrationTests(KubeCluster cluster) : Scenario(cluster)
{
    private const int MigrationPort = 49152;

    /// <summary>Limits the guest to one file a second, so that its disk does not fill up.</summary>
    private const int WriteBytesPerSecond = 512 << 10;

    /// <summary>Detects a hang of an emulated machine on a busy host.</summary>
    private static readonly TimeSpan GuestTimeout = TimeSpan.FromMinutes(4);

    private readonly string name = Measurements.ObjectName;

    /// <summary>A directory of each node, at /vm in the pods. It has the kernel, and the sockets and console of each QEMU.</summary>
    private string Shared => $"/run/{name}";

    [Fact]
    public async Task Migration_of_a_writing_guest()
    {
        using TempDirectory directory = new(onTmpfs: true);
        GuestInitramfs boot = await GuestInitramfs.BuildAsync(directory);
        foreach (Node node in Cluster.Nodes)
        {
            string shared = Directory.CreateDirectory(node.PathOf(Shared)).FullName;
            File.Copy(boot.KernelPath, Path.Combine(shared, "kernel"), overwrite: true);
            File.Copy(boot.InitramfsPath, Path.Combine(shared, "initramfs"), overwrite: true);
        }

        await using Claim claim = new(Cluster, name);
        try
        {
            await claim.ApplySharedBlockAsync();
            await MigrateAsync(claim);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("delete", "pod", "--wait=false", "-l", $"app={name}");
            foreach (Node node in Cluster.Nodes)
            {
                Directory.Delete(node.PathOf(Shared), recursive: true);
            }
        }
    }

    private async Task MigrateAsync(Claim claim)
    {
        Node from = Cluster.Nodes[0];
        await StartPodAsync("source", from, $"mke2fs -q -t ext4 /data; {Qemu("source")}");
        await claim.WaitBoundAsync();
        Node to = Cluster.NodeOf(await claim.FieldAsync("status.currentSecondary"));
        await using QmpClient source = await MonitorAsync("source", from);
        await WaitForWritesAsync("source", from);

        // The first target dies in the middle of the migration.
        await (await StartTargetAsync(claim, "lost", from, to)).DisposeAsync();
        await BeginMigrationAsync(source, to, bytesPerSecond: 1 << 20);
        await WaitForMigrationAsync(source, "active");
        await DeletePodAsync("lost");
        await WaitForMigrationAsync(source, "failed");
        await WaitForVolumeAsync(claim, term: 1, primary: from, from);
        await WaitForWritesAsync("source", from);

        await using QmpClient target = await StartTargetAsync(claim, "target", from, to);
        await BeginMigrationAsync(source, to, bytesPerSecond: 1 << 30);
        await WaitForMigrationAsync(source, "completed");
        await WaitForWritesAsync("target", to);
        await WaitForVolumeAsync(claim, term: 1, primary: from, from, to);

        await DeletePodAsync("source");
        await WaitForVolumeAsync(claim, term: 2, primary: to, to);
        await WaitForWritesAsync("target", to);

        // KubeVirt's hotplug publishes the claim to a second pod on the VM's node.
        await RunPodAsync("hotplug", to, "dumpe2fs -h /data");
        await WaitForWritesAsync("target", to);

        using Socket console = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await console.ConnectAsync(new UnixDomainSocketEndPoint(to.PathOf($"{Shared}/target.serial")));
        await console.SendAsync("\n"u8.ToArray());
        await WaitForConsoleAsync("target", to, text => text.Contains("GUEST verified", StringComparison.Ordinal));
        Measurements.Add($"{Writes(ConsoleOf("source", from))} files on the source, {Writes(ConsoleOf("target", to))} on the target");
        await RunPodAsync("check", to, "e2fsck -fn /data");
        await claim.WaitProtectedAsync();
    }

    /// <summary>KubeVirt also opens the device with O_DIRECT, and stops the guest on an error.</summary>
    private static string Qemu(string pod) =>
        "exec qemu-system-x86_64 -M pc -accel tcg -m 256 -nodefaults -no-user-config -no-reboot -display none -kernel /vm/kernel "
        + "-initrd /vm/initramfs -append 'console=ttyS0 quiet no_timer_check panic=-1 guest.files=400 guest.until=line' "
        + $"-qmp unix:/vm/{pod}.qmp,server=on,wait=off -serial chardev:console "
        + $"-chardev socket,id=console,path=/vm/{pod}.serial,server=on,wait=off,logfile=/vm/{pod}.log "
        + $"-drive if=virtio,format=raw,file=/data,cache=none,werror=stop,rerror=stop,throttling.bps-write={WriteBytesPerSecond}";

    private async Task<QmpClient> StartTargetAsync(Claim claim, string pod, Node from, Node to)
    {
        await StartPodAsync(pod, to, $"{Qemu(pod)} -incoming tcp:{to.Address}:{MigrationPort}");
        QmpClient monitor = await MonitorAsync(pod, to);
        await WaitForVolumeAsync(claim, term: 1, primary: from, from, to);
        return monitor;
    }

    private static async Task BeginMigrationAsync(QmpClient source, Node to, long bytesPerSecond)
    {
        await source.ExecuteAsync("migrate-set-parameters", new() { ["max-bandwidth"] = bytesPerSecond, ["downtime-limit"] = 2000 });
        await source.ExecuteAsync("migrate", new() { ["uri"] = $"tcp:{to.Address}:{MigrationPort}" });
    }

    private static Task WaitForMigrationAsync(QmpClient source, string status) => Poll.UntilAsync(
        $"the migration is {status}",
        async () => await source.ExecuteAsync("query-migrate") is var now && now.TryGetProperty("status", out JsonElement found)
            && found.GetString() == status ? null : now.ToString(),
        GuestTimeout);

    private static Task WaitForVolumeAsync(Claim claim, long term, Node primary, params Node[] consumers)
    {
        string wanted = $"{term} {primary.Name} {string.Join(' ', consumers.Select(node => node.Name))}";
        return Poll.UntilAsync(
            $"term, primary and consumers are {wanted}",
            async () => await claim.FieldAsync("status.term} {.status.currentPrimary} {.status.consumers[*].node") is var now
                && now == wanted ? null : now);
    }

    private Task WaitForWritesAsync(string pod, Node node)
    {
        int goal = Writes(ConsoleOf(pod, node)) + 2;
        return WaitForConsoleAsync(pod, node, text => Writes(text) >= goal);
    }

    private Task WaitForConsoleAsync(string pod, Node node, Func<string, bool> holds) => Poll.UntilAsync(
        $"the guest in {pod} gets on",
        () =>
        {
            string text = ConsoleOf(pod, node);
            text.ShouldNotContain("GUEST failed");
            return Task.FromResult(holds(text) ? null : text);
        },
        GuestTimeout);

    private string ConsoleOf(string pod, Node node) => File.ReadAllText(node.PathOf($"{Shared}/{pod}.log"));

    private static int Writes(string console) => console.Split("GUEST wrote").Length - 1;

    private async Task<QmpClient> MonitorAsync(string pod, Node node)
    {
        await WaitForPodAsync(pod, "Running");
        return await QmpClient.ConnectAsync(node.PathOf($"{Shared}/{pod}.qmp"), () => "");
    }

    private async Task RunPodAsync(string pod, Node node, string script)
    {
        await StartPodAsync(pod, node, script);
        await WaitForPodAsync(pod, "Succeeded");
        await DeletePodAsync(pod);
    }

    private Task WaitForPodAsync(string pod, string phase) => Poll.UntilAsync($"{pod} is {phase}", async () =>
    {
        string now = (await Cluster.Kubectl.OutputAsync("get", "pod", $"{name}-{pod}", "-o", "jsonpath={.status.phase}")).Trim();
        return now == phase ? null
            : now == "Failed" ? throw new InvalidOperationException(await Cluster.Kubectl.OutputAsync("logs", $"{name}-{pod}"))
            : now;
    });

    private Task<string> DeletePodAsync(string pod) => Cluster.Kubectl.OutputAsync("delete", "pod", $"{name}-{pod}");

    private Task StartPodAsync(string pod, Node node, string script) => Cluster.Kubectl.ApplyAsync(
        $$"""
        apiVersion: v1
        kind: Pod
        metadata: {name: {{name}}-{{pod}}, labels: {app: {{name}} } }
        spec:
          nodeSelector: {kubernetes.io/hostname: {{node.Name}} }
          hostNetwork: true
          restartPolicy: Never
          terminationGracePeriodSeconds: 2
          securityContext: {runAsUser: 0}
          containers:
            - name: main
              image: localhost/colo-agent:e2e
              imagePullPolicy: Never
              command: [bash, -ec, {{JsonValue.Create(script).ToJsonString()}}]
              volumeMounts: [{name: usr, mountPath: /usr, readOnly: true}, {name: vm, mountPath: /vm}]
              volumeDevices: [{name: data, devicePath: /data}]
          volumes:
            - {name: usr, hostPath: {path: /usr} }
            - {name: vm, hostPath: {path: {{Shared}} } }
            - {name: data, persistentVolumeClaim: {claimName: {{name}} } }
        """);
}
