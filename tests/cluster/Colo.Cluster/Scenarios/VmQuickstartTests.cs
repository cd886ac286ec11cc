using System.Diagnostics;
using Colo.Cluster.Lab;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Local;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands of docs/vms/quickstart.md with the guest of eng/debian-guest. eng/e2e.sh has installed the chart.</summary>
public sealed class VmQuickstartTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string Name = "first";
    private const string ImageAddress = "10.88.0.1:8077";

    /// <summary>Enough to import the image and boot it in the emulator, while two cores also run the cluster.</summary>
    private static readonly TimeSpan BootTimeout = TimeSpan.FromMinutes(10);

    [Fact]
    public async Task Vm_of_the_quickstart_answers_ssh_after_its_node_died()
    {
        string make = Path.Combine(Built.Repository, "eng", "debian-guest", "make.sh");
        string folder = Path.GetDirectoryName((await Tool.RunAsync(make, [], BootTimeout)).EnsureSuccess().Trim())!;
        await using RunningTool server = RunningTool.Start("busybox", ["httpd", "-f", "-p", ImageAddress, "-h", folder]);
        using TempDirectory user = new();
        string ssh = await CreateSshAsync(user);
        string programs = Path.GetDirectoryName(await KubePrograms.PathOfAsync("kubectl"))!;
        PageSections page = new(
            "../vms/quickstart.md", $"IMAGE=http://{ImageAddress}/debian.qcow2", $"KEY={user.File("key.pub")}",
            $"CHECKSUM={ImageServer.ChecksumOfFile(Path.Combine(folder, "debian.qcow2"))}",
            $"PATH={user.Path}:{programs}:{Environment.GetEnvironmentVariable("PATH")}");
        try
        {
            await FollowAsync(page, ssh);
        }
        catch
        {
            // The dump of a failed scenario comes after the VM is deleted.
            TestContext.Current.TestOutputHelper?.WriteLine((await Cluster.Kubectl.RunAsync("get", "pvm,rvol", "-o", "yaml")).Output);
            throw;
        }
        finally
        {
            await Cluster.HealthyAsync();
            await page.CheckAsync("6. Clean up");
        }
    }

    private async Task FollowAsync(PageSections page, string ssh)
    {
        long start = Stopwatch.GetTimestamp();
        await page.CheckAsync("3. Create the VM");
        await Poll.UntilAsync("the VM boots", async () => await NodeAsync() is [] ? await StatusAsync("message") : null, BootTimeout);
        await using VmService service = await VmService.ConnectAsync(Cluster, Name);
        (await AskAsync(ssh, service, "hostname")).ShouldBe(Name);
        Measurements.Add("apply to the first login", Stopwatch.GetElapsedTime(start));
        await page.CheckAsync("4. Log in");

        Node node = Cluster.NodeOf(await NodeAsync());
        await node.KillAsync();
        start = Stopwatch.GetTimestamp();
        (await AskAsync(ssh, service, "cat note")).ShouldBe("still here");
        Measurements.Add("kill to the next login", Stopwatch.GetElapsedTime(start));
        (await NodeAsync()).ShouldNotBe(node.Name);
        await page.CheckAsync("5. Lose the node");
    }

    /// <summary>Creates an ssh with a key and known hosts of its own. It rejects a host key that has changed.</summary>
    internal static async Task<string> CreateSshAsync(TempDirectory user, bool readsInput = false)
    {
        (await Tool.RunAsync("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", user.File("key"))).EnsureSuccess();
        await File.WriteAllTextAsync(user.File("ssh"),
            $"""
            #!/bin/sh
            exec /usr/bin/ssh {(readsInput ? "" : "-n")} -F none -i '{user.File("key")}' \
              -oUserKnownHostsFile='{user.File("known_hosts")}' -oIdentityAgent=none \
              -oStrictHostKeyChecking=accept-new -oBatchMode=yes -oConnectTimeout=15 -oServerAliveInterval=20 "$@"
            """);
        (await Tool.RunAsync("chmod", "+x", user.File("ssh"))).EnsureSuccess();
        return user.File("ssh");
    }

    private static async Task<string> AskAsync(string ssh, VmService service, string command)
    {
        ToolResult? result = null;
        await Poll.UntilAsync(
            $"the guest answers '{command}' through its Service",
            async () => (result = await Tool.RunAsync(ssh, $"debian@{service.Address}", command)).ExitCode == 0 ? null : result.Error,
            BootTimeout);
        return result!.Output.Trim();
    }

    private Task<string> NodeAsync() => StatusAsync("record.primary.node");

    private async Task<string> StatusAsync(string path) =>
        (await Cluster.Kubectl.OutputAsync("get", "pvm", Name, $"-o=jsonpath={{.status.{path}}}")).Trim();
}
