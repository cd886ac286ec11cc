using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Backups;

/// <summary>Snapshots whose disks have flipped bits. The agents check the reader of each ticket.</summary>
public sealed class DamagedSnapshotTests(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    private const int Block = 4096, Gap = 2 << 20;

    [Fact]
    public async Task A_clone_combines_two_copies_that_are_damaged_in_different_blocks()
    {
        await CreateAsync("first", "volume: v");
        await StatusAsync("first", status => status is { Phase: SnapshotPhase.Ready, Nodes.Count: 2 });
        await FlipAsync("a", Gap);
        await FlipAsync("b", Gap + Block);

        await Cluster.CreateVolumeAsync("clone", "size: 16Mi, source: {snapshot: first}");

        await ShouldHoldExpectedAsync("clone");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_backup_without_a_good_copy_of_a_block_ends_and_is_replaced_when_the_block_is_readable_again()
    {
        await FlipAsync("a", Gap);
        await FlipAsync("b", Gap);

        ToolResult taken = await ColoAsync("snapshot", "create", "v", "--name", "first", "--backup-target", Target);

        taken.Error.ShouldContain($"lacks the bytes {Gap}+{Block}");
        SnapshotStatus status = await StatusAsync("first", now => now.Phase == SnapshotPhase.Unavailable);
        status.Backup!.Damage!.Ranges.ShouldBe([$"{Gap}+{Block}"]);
        await Cluster.EventAsync("first", "BackupDamaged");
        await MetricAsync($$"""colo_backup_damaged_snapshots{{{Labels}}} 1""");
        (await ListAsync(Target)).Entries.Single().Unreadable!.LostBytes.ShouldBe(Block);
        (await ColoAsync("snapshot", "restore", "first", "refused")).Error.ShouldContain("--skip-damaged");
        (await ColoAsync("snapshot", "restore", "first", "rest", "--skip-damaged")).EnsureSuccess().ShouldContain($"{Gap}+{Block}");
        await DeleteAsync("first-salvaged");

        // A write of the former content heals the snapshot too.
        await File.WriteAllBytesAsync(Cluster.File("block"), (await File.ReadAllBytesAsync(Expected))[Gap..(Gap + Block)]);
        await WriteAsync($"write -s {Cluster.File("block")} {Gap} {Block}");
        string whole = (await StatusAsync("first", now => now.Phase == SnapshotPhase.Ready)).Backup!.Reference!;

        (await ListAsync(Target)).Entries.Single().Reference.ShouldBe(whole);
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {whole}");
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}");
        await ShouldHoldExpectedAsync("restored");
        await WriteAsync($"write -z {Gap} {Block}");
        await ShouldHoldExpectedAsync("rest");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_copy_moves_although_no_copy_can_read_a_block_of_its_snapshot()
    {
        await CreateAsync("first", "volume: v");
        await StatusAsync("first", status => status is { Phase: SnapshotPhase.Ready, Nodes.Count: 2 });
        await FlipAsync("a", Gap);
        await FlipAsync("b", Gap);
        await WriteAsync($"write -P 7 {Gap} 16k");
        (await StatusAsync("first", status => status.Phase == SnapshotPhase.Unavailable)).Message.ShouldContain($"{Gap}+16384");
        await AddNodeAsync("c");
        string primary = (await Cluster.StatusAsync("v", "currentPrimary"))!;
        string secondary = (await Cluster.StatusAsync("v", "currentSecondary"))!;

        await Cluster.Admin.OutputAsync("label", "node", secondary, "colo.dev/excluded=true");

        await StatusAsync("first", status => status.Nodes.SequenceEqual([primary, Cluster.Node("c")]));
        await ShouldHoldExpectedAsync("v");
    }

    private async Task FlipAsync(string letter, int offset)
    {
        string path = Cluster[letter].DiskPath((string)(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]!);
        await using FileStream file = new(path, FileMode.Open, FileAccess.Write, FileShare.ReadWrite) { Position = offset };
        file.WriteByte((byte)((await File.ReadAllBytesAsync(Expected))[offset] ^ 1));
    }
}
