using System.Globalization;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Cli.Tests;

/// <summary>`coloctl local snapshot export` and `backup export`, with real agents and the real colo-backup.</summary>
public sealed class LocalExportTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_and_a_backup_are_read_through_a_private_socket_that_ends_with_the_command()
    {
        using TempDirectory directory = new();
        string[] store = await CreateStoreAsync(directory);
        await using LocalInstallation local = new();
        await local.UpAsync();
        await local.WriteAsync(1, "1M", "2M");
        (await local.LocalAsync("snapshot", "create", "--name=monday")).EnsureSuccess();
        (await local.LocalAsync("backup", ["create", "--snapshot=monday", "--to", .. store])).EnsureSuccess();
        await local.WriteAsync(2, "0", "4M");
        (await local.LocalAsync("snapshot", "export", "monday", "--socket-directory=/nowhere")).Error.ShouldContain("does not exist");

        await ReadsAsync("monday", ["snapshot", "export", "monday"]);
        (await local.LocalAsync("down", "--delete-data")).EnsureSuccess();
        await ReadsAsync("disk", ["backup", "export", "disk", "--from", .. store]);

        async Task ReadsAsync(string name, string[] arguments)
        {
            string folder = Directory.CreateDirectory(directory.File("a b")).FullName, socket = Path.Combine(folder, name + ".sock");
            await using RunningTool export = Start(local, [.. arguments, "--socket-directory", folder]);
            string uri = await UriOfAsync(export);

            File.GetUnixFileMode(socket).ShouldBe(UnixFileMode.UserRead | UnixFileMode.UserWrite);
            (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", "read -P 0 0 1M", "-c", "read -P 1 1M 2M", uri)).EnsureSuccess()
                .ShouldNotContain("failed");
            (await Tool.RunAsync("nbdinfo", uri)).EnsureSuccess()
                .ShouldMatch($"(?s)is_read_only: true.*block_size_maximum: {(name == "disk" ? 32 << 20 : 1 << 20)}");
            (await Tool.RunAsync("/bin/kill", "-TERM", $"{export.Pid}")).EnsureSuccess();
            (await export.WaitAsync()).EnsureSuccess();
            Path.Exists(socket).ShouldBeFalse();
        }
    }

    /// <summary>`make large` runs it.</summary>
    [Fact(Explicit = true)]
    public async Task Guestfish_reads_less_than_2_percent_of_a_backup_of_8_GiB_for_one_file()
    {
        const long DataBytes = 8L << 30;
        const string Emulated = "LIBGUESTFS_BACKEND_SETTINGS=force_tcg";
        TimeSpan patience = TimeSpan.FromMinutes(15);
        using TempDirectory directory = new();
        string[] store = await CreateStoreAsync(directory);
        string fill = $$"""
            cd {{directory.Path}}
            for i in $(seq 64); do
              mkdir -p root/srv/$i
              openssl enc -aes-128-ctr -pbkdf2 -k $i </dev/zero 2>/dev/null | head -c 128M | split -b 2M - root/srv/$i/
            done
            echo wanted >root/srv/40/small
            mke2fs -q -t ext4 -d root disk.raw 10G && rm -r root
            """;
        (await Tool.RunAsync("bash", ["-c", fill], patience)).EnsureSuccess();
        await using LocalInstallation local = new();
        await File.WriteAllTextAsync(
            directory.File("volume.yaml"),
            "{apiVersion: colo.dev/v1alpha1, kind: ReplicatedVolume, metadata: {name: disk}, spec: {size: 10Gi, replicas: 1}}");
        (await local.LocalAsync("up", "-f", directory.File("volume.yaml"))).EnsureSuccess();
        (await Tool.RunAsync("nbdcopy", [directory.File("disk.raw"), await local.GuestUriAsync()], patience)).EnsureSuccess();
        File.Delete(directory.File("disk.raw"));
        await using RunningTool backup = Start(local, ["backup", "create", "--to", .. store]);
        (await backup.WaitAsync(patience)).EnsureSuccess();

        await using RunningTool export = Start(local, ["backup", "export", "disk", "--from", .. store]);
        string disk = "nbd://?" + (await UriOfAsync(export)).Split('?')[1];
        ToolResult read = await Tool.RunAsync(
            "env",
            [Emulated, "guestfish", "--ro", "--format=raw", "-a", disk, "-m", "/dev/sda", "cat", "/srv/40/small"],
            patience);

        read.EnsureSuccess().Trim().ShouldBe("wanted");

        // A shell that watches the program has the same arguments.
        string pids = (await Tool.RunAsync("pgrep", "-f", $"colo-backup.* --directory {store[0]}")).EnsureSuccess().Trim();
        long bytes = pids.Split('\n')
            .Sum(pid => long.Parse(File.ReadLines($"/proc/{pid}/io").First().Split(' ')[1], CultureInfo.InvariantCulture));
        TestContext.Current.TestOutputHelper!.WriteLine($"colo-backup has read {bytes >> 20} MiB");
        bytes.ShouldBeInRange(512 << 10, DataBytes / 50);
    }

    /// <returns>The directory, and the option for its password.</returns>
    private static async Task<string[]> CreateStoreAsync(TempDirectory directory)
    {
        await File.WriteAllTextAsync(directory.File("password"), "correct horse");
        return [Directory.CreateDirectory(directory.File("backups")).FullName, "--password-file", directory.File("password")];
    }

    private static RunningTool Start(LocalInstallation local, string[] arguments) =>
        RunningTool.Start(Built.Program("Colo.Cli", "coloctl"), ["local", .. arguments, "--dir", local.State]);

    internal static async Task<string> UriOfAsync(RunningTool export)
    {
        await Eventually.TrueAsync(() => export.Output.EndsWith('\n') || export.Process.HasExited, "the export listens");
        export.Output.ShouldContain(" is at ", customMessage: export.Error);
        return export.Output.Trim().Split(" is at ")[1];
    }
}
