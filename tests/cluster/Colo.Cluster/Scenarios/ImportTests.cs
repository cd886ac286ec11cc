using System.Net;
using Colo.Cluster.Lab;
using Colo.Testing;

namespace Colo.Cluster.Scenarios;

/// <summary>Runs the commands of docs/tasks/import-a-private-image.md.</summary>
public sealed class ImportTests(KubeCluster cluster) : Scenario(cluster)
{
    /// <summary>The scenarios run in the network of the nodes' bridge.</summary>
    private static readonly IPAddress Bridge = IPAddress.Parse("10.88.0.1");

    [Fact]
    public async Task Compressed_OVA_imported_with_credentials()
    {
        const string pack = """
            cd "$0"; qemu-img convert -f raw -O vmdk -o subformat=streamOptimized raw d.vmdk; touch d.ovf; tar -cJf ova d.ovf d.vmdk
            """;
        CancellationToken token = TestContext.Current.CancellationToken;
        using TempDirectory directory = new(onTmpfs: true);
        await File.WriteAllBytesAsync(directory.File("raw"), ImageServer.Content(4 << 20), token);
        (await Tool.RunAsync("bash", "-ec", pack, directory.Path)).EnsureSuccess();
        await using ImageServer server = new(Bridge) { Requires = "Authorization: Basic " + Convert.ToBase64String("a:b"u8) };
        string url = server.Add("ova", await File.ReadAllBytesAsync(directory.File("ova"), token));
        string name = Measurements.ObjectName;
        PageSections page = new(
            "import-a-private-image.md",
            "NAMESPACE=default", $"NAME={name}", "SIZE=16Mi", $"URL={url}", $"SERVER={server.UrlOf("")}", "LOGIN=a", "PASSWORD=b",
            $"CHECKSUM={ImageServer.ChecksumOfFile(directory.File("ova"))}");
        try
        {
            await page.RunAsync("Store the credentials");
            await page.RunAsync("Create the volume");
            await Poll.UntilAsync("the operator lacks the right", async () =>
                await FieldAsync("status.fill.message") is var text && text.Contains("may not read", StringComparison.Ordinal)
                    ? null
                    : text);

            await page.RunAsync("Let the operator read the Secret");

            string path = $"/var/lib/colo/default/{await FieldAsync("metadata.uid")}/disk.raw";
            string[] disks = [.. Cluster.Nodes.Select(node => node.OnDisk(path)).Where(File.Exists)];
            disks.Length.ShouldBe(2);
            foreach (string disk in disks)
            {
                (await Tool.RunAsync("cmp", "--bytes=4M", directory.File("raw"), disk)).EnsureSuccess();
            }
        }
        finally
        {
            await page.RunAsync("Remove the credentials");
            await Cluster.Kubectl.OutputAsync("delete", "--ignore-not-found", "rvol", name);
        }

        async Task<string> FieldAsync(string field) =>
            (await Cluster.Kubectl.OutputAsync("get", "rvol", name, "-o", $"jsonpath={{.{field}}}")).Trim();
    }
}
