using System.Text.Json.Nodes;
using Colo.Cluster.Lab;

namespace Colo.Cluster.Scenarios;

/// <summary>Two nodes have a thin pool on a small XFS, which both fill at the same time.</summary>
public sealed class ThinPoolTests(KubeCluster cluster) : Scenario(cluster)
{
    private const string Pool = "/var/lib/colo/thin", Image = "/var/tmp/thin.img";
    private const string Default = """{"name": "default", "path": "/var/lib/colo/default", "mount": "/var/lib/colo"}""";

    /// <summary>
    /// Writes and flushes one mebibyte of its number after the other, up to the limit in the first argument. It stops at the first error.
    /// The file holds the number of flushed blocks.
    /// </summary>
    private const string Writer =
        """
        n=$(cat /tmp/flushed 2>/dev/null || echo 0)
        while ((n < $1)) && yes $n | dd of=/data bs=1M count=1 seek=$n iflag=fullblock oflag=direct conv=fsync,notrunc status=none; do
          echo $((++n)) >/tmp/flushed
        done
        echo $n
        """;

    private const string Checker =
        """
        for ((n = 0; n < $(cat /tmp/flushed); n++)); do
          cmp <(yes $n | head -c 1M) <(dd if=/data bs=1M count=1 skip=$n iflag=direct status=none) || exit
        done
        """;

    [Fact]
    public async Task Alert_for_a_thin_pool_that_three_claims_of_its_size_fill()
    {
        Node[] nodes = [.. Cluster.Nodes.Take(2)];
        try
        {
            await OnAsync(nodes, $"truncate -s 400M {Image}; mkfs.xfs -qf {Image}; mkdir -p {Pool}; mount -o loop {Image} {Pool}");
            await Cluster.Kubectl.OutputAsync("label", "node", "node3", "colo.dev/excluded=true");
            await SetPoolsAsync($$"""{{Default}}, {"name": "thin", "path": "{{Pool}}", "mount": "/var/lib/colo", "overcommit": 3}""");
            await Cluster.Kubectl.ApplyAsync(
                """
                apiVersion: storage.k8s.io/v1
                kind: StorageClass
                metadata: {name: thin}
                provisioner: csi.colo.dev
                parameters: {storagePool: thin}
                """);
            await FillAndGrowAsync(nodes);
        }
        finally
        {
            await Cluster.Kubectl.OutputAsync("delete", "storageclass", "thin", "--ignore-not-found");
            await Cluster.Kubectl.OutputAsync("label", "node", "node3", "colo.dev/excluded-");
            await SetPoolsAsync(Default);
            await OnAsync(nodes, $"umount --lazy {Pool} || true; rm -f {Image}");
        }
    }

    private async Task FillAndGrowAsync(Node[] nodes)
    {
        long mebibytes = await WaitForPoolAsync(pool => (long)pool["totalBytes"]! > 0, "totalBytes") >> 20;
        string resources = $"{{requests: {{storage: {mebibytes}Mi}} }}";
        await using Claim a = new(Cluster, "thin-a") { Resources = resources }, b = new(Cluster, "thin-b") { Resources = resources },
            c = new(Cluster, "thin-c") { Resources = resources };
        Claim[] claims = [a, b, c];
        await Task.WhenAll(claims.Select(claim => claim.ApplyAsync("exec sleep infinity", "Block", "thin")));
        await Task.WhenAll(claims.Select(claim => claim.NodeAsync()));
        await WaitForPoolAsync(pool => (long)pool["roomBytes"]! < 8 << 20, "roomBytes");
        await using OnCall onCall = await OnCall.StartAsync(speed: 10, pools: 6);

        int most = (int)(mebibytes * 0.28), limit = (int)(mebibytes * 0.5);
        (await WriteAsync(claims, most)).ShouldAllBe(blocks => blocks == most);
        await onCall.WaitForAlertAsync("ColoPoolNearlyFull", "on node1 is left. At this rate it is full in");
        (await KubeCluster.ColoctlAsync("nodes", "node1", "-o", "wide")).ShouldMatch(@"LowSpace +thin +\S+ MiB +0 B +3 ");

        int[] flushed = await WriteAsync(claims, limit);
        flushed.ShouldAllBe(blocks => blocks < limit, "a write has failed");
        Measurements.Add($"{flushed.Sum()} MiB flushed into a pool of {mebibytes} MiB");

        await OnAsync(nodes, $"truncate -s 1G {Image}; losetup --set-capacity $(findmnt -no SOURCE {Pool}); xfs_growfs {Pool}");
        await Task.WhenAll(claims.Select(claim => claim.WaitProtectedAsync()));
        (await WriteAsync(claims, limit)).ShouldAllBe(blocks => blocks == limit);
        foreach (Claim claim in claims)
        {
            await InPodAsync(claim, Checker);
            await claim.WaitProtectedAsync();
            string disk = $"{Pool}/{await claim.FieldAsync("metadata.uid")}/disk.raw";
            (await OnAsync(nodes, $"md5sum {disk}")).Distinct().ShouldHaveSingleItem();
        }
    }

    private static async Task<int[]> WriteAsync(Claim[] claims, int blocks) =>
        [.. (await Task.WhenAll(claims.Select(claim => InPodAsync(claim, Writer, $"{blocks}")))).Select(int.Parse)];

    private static Task<string> InPodAsync(Claim claim, string script, string argument = "") =>
        KubeCluster.RunAsync("kubectl", "exec", "-n", "default", claim.Pod, "--", "bash", "-c", script, "bash", argument);

    private async Task<long> WaitForPoolAsync(Func<JsonNode, bool> holds, string field)
    {
        JsonNode? pool = null;
        await Poll.UntilAsync($"the thin pool has its {field}", async () =>
        {
            JsonNode node = await Cluster.Kubectl.JsonAsync("-n", ClusterSettings.Namespace, "get", "colonodes", "node1");
            pool = node["status"]!["pools"]!.AsArray().FirstOrDefault(one => (string?)one!["name"] == "thin");
            return pool is not null && holds(pool) ? null : $"{pool}";
        });
        return (long)pool![field]!;
    }

    private async Task SetPoolsAsync(string pools)
    {
        await KubeCluster.RunAsync(
            "helm", "upgrade", ClusterSettings.Release, ClusterSettings.Chart, "--reuse-values", "--set-json", $"agent.pools=[{pools}]");
        await Cluster.RolledOutAsync();
    }

    private static Task<string[]> OnAsync(Node[] nodes, string script) =>
        Task.WhenAll(nodes.Select(node => node.ShellAsync($"set -e; {script}")));
}
