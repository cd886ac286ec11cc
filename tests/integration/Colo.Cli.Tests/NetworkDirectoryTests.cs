using Colo.Testing;
using Colo.Testing.Disks;

namespace Colo.Cli.Tests;

public sealed class NetworkDirectoryTests
{
    private const string Run = "colo-cli-test";

    [Fact(NeedsRoot = true)]
    public async Task A_network_file_system_gets_no_new_installation_and_keeps_an_existing_one()
    {
        using TempDirectory root = new();
        await using FaultyDisk disk = await FaultyDisk.CreateAsync(root.Path, Run, canFail: true);
        string manifest = root.File("volume.yaml"), old = Path.Combine(disk.Directory, "old"), link = root.File("link");
        await File.WriteAllTextAsync(
            manifest, "apiVersion: colo.dev/v1alpha1\nkind: ReplicatedVolume\nmetadata: {name: disk}\nspec: {size: 16Mi}");
        Directory.CreateSymbolicLink(link, disk.Directory);
        try
        {
            await LocalInstallation.WriteToAsync(UriIn(await LocalAsync(old, "up", "-f", manifest)), 42, "0", "1M");
            (await LocalAsync(old, "down")).EnsureSuccess();
            await disk.RemountAsync(Run, "fuse.sshfs");

            ToolResult refused = await LocalAsync(Path.Combine(link, "state", "colo"), "up", "-f", manifest);
            refused.ExitCode.ShouldBe(2, refused.Error);
            refused.Error.ShouldContain("is on a network file system (fuse.sshfs)");
            Directory.GetFileSystemEntries(disk.Directory).ShouldBe([old]);

            await LocalInstallation.ShouldReadFromAsync(UriIn(await LocalAsync(old, "up")), 42, "0", "1M");
        }
        finally
        {
            await LocalAsync(Path.Combine(link, "state", "colo"), "down", "--delete-data");
            await LocalAsync(old, "down", "--delete-data");
        }
    }

    private static Task<ToolResult> LocalAsync(string directory, params string[] arguments) =>
        LocalInstallation.ColoctlAsync(["local", .. arguments, "--dir", directory]);

    private static string UriIn(ToolResult up) =>
        up.EnsureSuccess().Split('\n', StringSplitOptions.TrimEntries).Single(line => line.StartsWith("nbd", StringComparison.Ordinal));
}
