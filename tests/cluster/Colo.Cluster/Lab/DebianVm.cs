using Colo.Cluster.Scenarios;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cluster.Lab;

/// <summary>The guest of eng/debian-guest with two disks. PostgreSQL has its log on the first, and its table on the second.</summary>
internal sealed class DebianVm(KubeCluster cluster, string name) : IAsyncDisposable
{
    public const string Address = RecordClient.GuestAddress;

    private const string ImageAddress = "10.88.0.1:8077";

    private static readonly TimeSpan BootTimeout = TimeSpan.FromMinutes(5);

    private readonly TempDirectory user = new();

    /// <summary>It accepts only the host key that it has seen first.</summary>
    public string Ssh { get; private set; } = "";

    public async Task CreateAsync()
    {
        string image = (await Tool.RunAsync(Path.Combine(Built.Repository, "eng", "debian-guest", "make.sh"))).EnsureSuccess().Trim();
        await using RunningTool server =
            RunningTool.Start("busybox", ["httpd", "-f", "-p", ImageAddress, "-h", Path.GetDirectoryName(image)!]);
        Ssh = await VmQuickstartTests.CreateSshAsync(user, readsInput: true);
        await cluster.Kubectl.ApplyAsync(
            $$$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: {{{name}}}, namespace: default}
            spec:
              running: false
              memory: 512Mi
              disks:
                - name: root
                  size: 2Gi
                  source: {url: "http://{{{ImageAddress}}}/debian.qcow2", checksum: "{{{ImageServer.ChecksumOfFile(image)}}}"}
                - {name: data, size: 256Mi}
              networks: [{name: lan, bridge: {{{Vm.Bridge}}}}]
              cloudInit:
                sshKeys: ["{{{(await File.ReadAllTextAsync(user.File("key.pub"))).Trim()}}}"]
                userData: |
                  #cloud-config
                  write_files:
                    - {path: /etc/postgresql/15/main/conf.d/listen.conf, content: "listen_addresses = '*'"}
                    - {path: /etc/postgresql/15/main/pg_hba.conf, content: "local all all peer\nhost all all all trust\n"}
            """);

        // The guest has a network only with its default MAC address.
        string uid = (string)(await cluster.Kubectl.JsonAsync("get", "pvm", name))["metadata"]!["uid"]!;
        string match = $"match: {{macaddress: '{new VmNetworkSpec { Name = "lan" }.MacWith(uid)}'}}";
        string network = $"version: 2\\nethernets:\\n  lan: {{{match}, addresses: [{Address}/24], gateway4: 10.77.0.1}}";
        await cluster.Kubectl.OutputAsync(
            "patch", "pvm", name, "--type=merge", "-p", $$"""{"spec": {"running": true, "cloudInit": {"networkData": "{{network}}"} } }""");
        await SqlAsync("SELECT 1");
        await RunAsync(
            "sudo sh -ec 'mkfs.ext4 -q -L data /dev/vdb; mkdir /data; echo LABEL=data /data ext4 defaults >>/etc/fstab; mount /data; "
            + "install -d -o postgres /data/tables'");
        await SqlAsync("CREATE TABLESPACE data LOCATION '/data/tables'");
        await SqlAsync("CREATE TABLE confirmed (n int PRIMARY KEY) TABLESPACE data");
    }

    public Task<string> RunAsync(string command) => AskAsync(Ssh, "-n", $"debian@{Address}", command);

    public Task<string> SqlAsync(string statement) => AskAsync("psql", "-XqAt", GuestSessions.DatabaseAt(Address), "-c", statement);

    public async ValueTask DisposeAsync()
    {
        user.Dispose();
        await KubeCluster.RunAsync("kubectl", "delete", "-n", "default", "pvm", "--all");
        await KubeCluster.RunAsync("kubectl", "delete", "-n", "default", "replicatedvolumesnapshots,rvol", "--all");
    }

    /// <summary>Waits while the guest boots. Both clients have a code for a failed connection.</summary>
    private static async Task<string> AskAsync(string program, params string[] arguments)
    {
        ToolResult? result = null;
        await Poll.UntilAsync(
            $"the guest answers {arguments[^1]}",
            async () => (result = await Tool.RunAsync(program, arguments)) is { ExitCode: 2 or 255 }
                && !result.Error.Contains("Host key verification failed", StringComparison.Ordinal) ? result.Error : null,
            BootTimeout);
        return result!.EnsureSuccess().Trim();
    }
}
