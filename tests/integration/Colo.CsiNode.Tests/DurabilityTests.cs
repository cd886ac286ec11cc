using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.CsiNode.Tests;

/// <summary>The flush of a commit does not reach the replicas, and a large write bypasses their page cache.</summary>
public sealed class DurabilityTests
{
    private const int Writes = 12;

    [Theory, Trait("Run", "rare")]
    [InlineData("a", 4 << 10)]
    [InlineData("b", 4 << 10)]
    [InlineData("a", 256 << 10)]
    public async Task Synced_writes_are_on_both_disks_after_both_pools_lost_their_unflushed_data(string primary, int writeBytes)
    {
        using TempDirectory directory = new(onTmpfs: true);
        await using ForgetfulPool poolOfA = await ForgetfulPool.CreateAsync(directory.File("a"), mountPoint: directory.File("a"));
        await using ForgetfulPool poolOfB = await ForgetfulPool.CreateAsync(directory.File("b"), mountPoint: directory.File("b"));
        await using AgentCluster cluster = new() { PoolsDirectory = directory.Path };
        await cluster.InitializeAsync();
        Claim claim = await cluster.CreateAsync("block", primary, mebibytes: 16);
        await claim.StartPodAsync();
        byte[] content = new byte[Writes * writeBytes];
        new Random(1).NextBytes(content);
        string source = cluster.Node.File("content");
        await File.WriteAllBytesAsync(source, content);

        for (int i = 0; i < Writes; i++)
        {
            await cluster.Node.RunAsync(
                $"dd if={source} of={claim.Data()} bs={writeBytes} skip={i} seek={i} count=1 oflag=direct conv=notrunc,fdatasync");
        }

        (string Node, string Disk)[] copies = [("a", DiskIn(poolOfA)), ("b", DiskIn(poolOfB))];
        poolOfA.LoseDevice();
        poolOfB.LoseDevice();
        await Task.WhenAll(cluster.Cluster["a"].KillAsync(), cluster.Cluster["b"].KillAsync());

        // Mounting an image would wait for the claim's device. So e2fsck replays the journal, and debugfs reads the copy.
        foreach ((string node, string disk) in copies)
        {
            (string image, string read) = (directory.File("replayed"), directory.File(node + ".raw"));
            (await Tool.RunAsync("cp", "--sparse=always", directory.File(node + ".image"), image)).EnsureSuccess();
            (await Tool.RunAsync("e2fsck", "-p", "-E", "journal_only", image)).ExitCode.ShouldBeLessThanOrEqualTo(1);
            (await Tool.RunAsync("debugfs", "-R", $"dump {disk} {read}", image)).EnsureSuccess();
            (await Tool.RunAsync("cmp", $"--bytes={content.Length}", source, read)).EnsureSuccess();
        }
    }

    private static string DiskIn(ForgetfulPool pool) =>
        Directory.GetFiles(pool.Directory, "disk.raw", SearchOption.AllDirectories).ShouldHaveSingleItem()[pool.Directory.Length..];
}
