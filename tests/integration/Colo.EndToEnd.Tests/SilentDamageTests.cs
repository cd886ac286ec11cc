using Colo.Cli.Installation.Local;
using Colo.EndToEnd.Tests.SigkillRounds;
using Colo.Testing;
using Colo.Testing.Disks;
using Colo.Testing.Local;

namespace Colo.EndToEnd.Tests;

/// <summary>Both disks keep damaging blocks under a guest, but never the same one.</summary>
public sealed class SilentDamageTests : IDisposable
{
    private const long DiskBytes = 64 << 20;
    private const int Rounds = 10;
    private const int DamagesPerRound = 100;

    private readonly TempDirectory directory = new(onTmpfs: true);

    private string[] Password => ["--password-file", directory.File("password")];

    [Theory, Trait("Run", "faults")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task Neither_fio_nor_a_backup_sees_one_of_a_thousand_damaged_blocks_and_a_verify_repairs_the_rest(bool hasSnapshot)
    {
        await using ColoLocal colo = await ColoLocal.UpAsync(directory.File("colo"), DiskBytes, "  verify: {interval: 0s}");
        TwoNodes nodes = new(new LocalLayout(directory.File("colo/local")));
        string[] disks = [nodes.Disk(colo.Primary), nodes.Disk(colo.Secondary)];

        // A snapshot saves 16 KiB as a whole, so it needs one copy without damage in them.
        SilentDamage damage = new(disks[0], disks[1], Random.Shared.Next(), unitBlocks: hasSnapshot ? 4 : 1);
        await FioAsync(colo, "--rw=write", "--bs=4k");
        byte[] first = await damage.ReadReferenceAsync();
        await (hasSnapshot ? colo.CtlAsync("snapshot", "create", "--name", "first") : Task.CompletedTask);

        for (int round = 0; round < Rounds; round++)
        {
            // A round overwrites and verifies an eighth of the blocks. Then it verifies all, in requests that meet several damaged ones.
            Task load = FioAsync(colo, "--rw=randwrite", "--bs=4k", $"--io_size={DiskBytes / 4}", $"--randseed={round + 1}");
            damage.Scatter(DamagesPerRound);
            await load;
            await (round < Rounds - 1 ? FioAsync(colo, "--rw=read", "--bs=256k") : Task.CompletedTask);
        }

        byte[] reference = await damage.ReadReferenceAsync();
        string backups = Directory.CreateDirectory(directory.File("backups")).FullName;
        await File.WriteAllTextAsync(directory.File("password"), "secret");
        await colo.CtlAsync(["backup", "create", ColoLocal.VolumeName, "--to", backups, .. Password]);
        await ExpectAsync(colo.GuestUri, reference);
        await FioAsync(colo, "--rw=read", "--bs=256k");

        // A verify that has repaired something exits with a status of its own.
        (await Should.ThrowAsync<InvalidOperationException>(() => colo.CtlAsync("verify"))).Message.ShouldContain("exit 5\n");
        foreach (string disk in disks)
        {
            (await File.ReadAllBytesAsync(disk)).ShouldBe(reference, disk);
        }

        nodes.Record.Term.ShouldBe(1);
        nodes.Alarms().Select(alarm => alarm.Node).Distinct(StringComparer.Ordinal).Count().ShouldBe(2, "both copies have found damage");
        if (hasSnapshot)
        {
            await colo.CtlAsync("snapshot", "revert", "first");
            await ExpectAsync(colo.GuestUri, first);
        }

        await colo.CtlAsync(["backup", "restore", ColoLocal.VolumeName, "restored", "--from", backups, .. Password]);
        string restored = Directory.GetFiles(directory.File("colo"), "disk.raw", SearchOption.AllDirectories)
            .Except(disks, StringComparer.Ordinal).First();
        (await File.ReadAllBytesAsync(restored)).ShouldBe(reference, "the backup");
    }

    public void Dispose() => directory.Dispose();

    /// <summary>Each block has a header with its offset and its checksum.</summary>
    private static async Task FioAsync(ColoLocal colo, params string[] job) => (await Tool.RunAsync(
        "fio",
        [
            "--name=guest", "--ioengine=nbd", $"--uri={colo.GuestUri}", $"--size={DiskBytes}", "--iodepth=8", "--verify=crc32c",
            "--verify_interval=4k", "--verify_fatal=1", "--verify_state_save=0", .. job,
        ])).EnsureSuccess();

    private async Task ExpectAsync(string uri, byte[] expected)
    {
        (await Tool.RunAsync("nbdcopy", uri, directory.File("copy.raw"))).EnsureSuccess();
        (await File.ReadAllBytesAsync(directory.File("copy.raw"))).ShouldBe(expected);
    }
}
