using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cli.Tests;

/// <summary>The readers of a snapshot whose copies have flipped bits, with real agents, the real colo-backup and QEMU's client.</summary>
public sealed class LocalDamagedSnapshotTests : IAsyncLifetime
{
    private const int Block = 4096, Grain = 16 << 10, MiB = 1 << 20;

    private readonly TempDirectory directory = new();
    private readonly LocalInstallation local = new();
    private string uid = "";

    public async ValueTask InitializeAsync()
    {
        await File.WriteAllTextAsync(directory.File("password"), "correct horse");
        Directory.CreateDirectory(directory.File("backups"));
        await local.UpAsync();
        uid = (string)(await local.VolumeAsync())["metadata"]!["uid"]!;
        await local.WriteAsync(1, "0", "8M");
        (await local.LocalAsync("snapshot", "create", "--name=monday")).EnsureSuccess();
    }

    public async ValueTask DisposeAsync()
    {
        await local.DisposeAsync();
        directory.Dispose();
    }

    [Fact, Trait("Run", "rare")]
    public async Task Each_reader_combines_two_copies_that_are_damaged_in_hundreds_of_different_blocks()
    {
        DamageBothDisks(at: 0);
        await using (RunningTool export = StartExport())
        {
            await LocalInstallation.ShouldReadFromAsync(await LocalExportTests.UriOfAsync(export), 1, "0", "8M");
        }

        DamageBothDisks(at: 2 * MiB);
        (await BackupAsync("create", "--snapshot=monday", "--to")).EnsureSuccess().ShouldContain("is complete");

        DamageBothDisks(at: 4 * MiB);
        (await local.LocalAsync("snapshot", "restore", "monday", "clone")).EnsureSuccess();
        await local.ShouldReadAsync(1, "0", "8M", "clone");

        (await BackupAsync("restore", "monday", "restored", "--from")).EnsureSuccess();
        await local.ShouldReadAsync(1, "0", "8M", "restored");
        await Eventually.TrueAsync(
            async () => !(await local.LocalAsync("snapshot", "list", "-o", "json")).EnsureSuccess()
                .Contains("damaged", StringComparison.Ordinal),
            "both copies are repaired");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_revert_ends_although_both_layers_are_damaged_in_hundreds_of_different_grains()
    {
        // Each write is flushed before the next, so both layers have a grain in the same slot.
        IEnumerable<string> writes = Enumerable.Range(0, 8).SelectMany(at => (string[])["-c", $"write -P 2 {at}M 1M", "-c", "flush"]);
        (await Tool.RunAsync("qemu-io", ["-f", "raw", .. writes, await local.GuestUriAsync()])).EnsureSuccess();
        Flip(FileOf("node-a", "snapshot-*.layer"), Enumerable.Range(0, 200).Select(i => MiB + (2L * i * Grain)));
        Flip(FileOf("node-b", "snapshot-*.layer"), Enumerable.Range(0, 200).Select(i => MiB + (((2L * i) + 1) * Grain)));

        (await local.LocalAsync("snapshot", "revert", "monday")).EnsureSuccess();

        await local.ShouldReadAsync(1, "0", "8M");
    }

    [Fact, Trait("Run", "rare")]
    public async Task Without_a_good_copy_each_reader_names_the_range_and_a_remedy_that_works()
    {
        Flip(FileOf("node-a", "disk.raw"), [MiB]);
        Flip(FileOf("node-b", "disk.raw"), [MiB]);

        await using (RunningTool export = StartExport())
        {
            string uri = await LocalExportTests.UriOfAsync(export), copy = directory.File("rest.raw");
            (await Tool.RunAsync("qemu-img", "convert", "-f", "raw", uri, copy)).Error.ShouldContain("Input/output error");
            await Eventually.TrueAsync(
                () => export.Error.Contains($"no copy can read the bytes {MiB}+", StringComparison.Ordinal), "the export names the range");
            (await Tool.RunAsync("qemu-img", "convert", "--salvage", "-f", "raw", uri, copy)).EnsureSuccess();
            await ShouldLackOnlyOneBlockAsync(copy);
        }

        ToolResult backup = await BackupAsync("create", "--snapshot=monday", "--to");
        backup.Output.ShouldContain($"is incomplete: the backup lacks the bytes {MiB}+{Block}");
        backup.ExitCode.ShouldBe(1);
        (await BackupAsync("list", "--from")).EnsureSuccess().ShouldContain("LACKS");
        (await BackupAsync("restore", "monday", "refused", "--from")).Error.ShouldContain("--skip-damaged");
        (await BackupAsync("restore", "monday", "rest", "--skip-damaged", "--from")).EnsureSuccess().ShouldEndWith($"  {MiB}+{Block}\n");
        await ShouldLackOnlyOneBlockAsync(await local.GuestUriAsync("rest"));

        ToolResult clone = await local.LocalAsync("snapshot", "restore", "monday", "clone");
        clone.Error.ShouldContain($"can read the bytes {MiB}+");
        clone.Error.ShouldContain("--salvage");
    }

    private static async Task ShouldLackOnlyOneBlockAsync(string disk)
    {
        await LocalInstallation.ShouldReadFromAsync(disk, 1, "0", "1M");
        await LocalInstallation.ShouldReadFromAsync(disk, 0, "1M", "4k");
        await LocalInstallation.ShouldReadFromAsync(disk, 1, "1028k", "7164k");
    }

    /// <summary>Each grain of 2 MiB gets a damaged block on each copy.</summary>
    private void DamageBothDisks(int at)
    {
        Flip(FileOf("node-a", "disk.raw"), Enumerable.Range(0, 128).Select(i => at + ((long)i * Grain)));
        Flip(FileOf("node-b", "disk.raw"), Enumerable.Range(0, 128).Select(i => at + ((long)i * Grain) + Block));
    }

    private string FileOf(string node, string pattern) =>
        Directory.GetFiles(Path.Combine(local.State, node), pattern, SearchOption.AllDirectories)
            .Single(path => path.Contains(uid, StringComparison.Ordinal));

    /// <summary>The bytes there have the value 1.</summary>
    private static void Flip(string path, IEnumerable<long> offsets)
    {
        using FileStream file = new(path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite, bufferSize: 0);
        foreach (long offset in offsets)
        {
            file.Position = offset;
            file.WriteByte(3);
        }
    }

    private Task<ToolResult> BackupAsync(params string[] words) =>
        local.LocalAsync("backup", [.. words, directory.File("backups"), "--password-file", directory.File("password")]);

    private RunningTool StartExport() => RunningTool.Start(
        Built.Program("Colo.Cli", "coloctl"),
        ["local", "snapshot", "export", "monday", "--socket-directory", directory.Path, "--dir", local.State]);
}
