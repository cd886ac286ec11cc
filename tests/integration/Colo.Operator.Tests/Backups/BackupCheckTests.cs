using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Backups;

public sealed class BackupCheckTests(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    protected override IReadOnlyList<string> MoreBackupArguments => ["--check-interval=0s"];

    [Fact, Trait("Run", "rare")]
    public async Task A_check_finds_damage_and_the_snapshot_on_the_nodes_repairs_it()
    {
        string reference = (await BackUpAsync("first")).Reference!;
        DamagePack();

        await ColoAsync("backup", "check", "v");

        await Cluster.EventAsync("first", "BackupDamaged");
        await Cluster.EventAsync("first", "BackupRepaired");
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {reference}");
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}");
        await ShouldHoldExpectedAsync("restored");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_backup_that_no_node_has_is_restored_only_with_a_list_of_its_gaps_until_the_volume_repairs_it()
    {
        const string Lost = "4718592 524288";
        await LeaveOnlyInBackupAsync();
        DamagePack();

        ToolResult check = await ColoAsync("backup", "check");
        check.Output.ShouldContain("old has lost 512");
        check.ExitCode.ShouldBe(1);
        await MetricAsync($$"""colo_backup_damaged_snapshots{{{Labels}}} 1""");
        (await ColoAsync("snapshot", "restore", "old", "refused")).Error.ShouldContain("--skip-damaged");
        (await ColoAsync("snapshot", "restore", "old", "rest", "--skip-damaged")).EnsureSuccess().ShouldContain(Lost.Replace(' ', '+'));

        (await ColoAsync("backup", "repair", "v")).EnsureSuccess().ShouldContain("no damage");

        await MetricAsync($$"""colo_backup_damaged_snapshots{{{Labels}}} 0""");
        (await ColoAsync("snapshot", "restore", "old", "whole")).EnsureSuccess();
        await ShouldHoldExpectedAsync("whole");
        await WriteAsync($"write -z {Lost}");
        await ShouldHoldExpectedAsync("rest");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_snapshot_whose_repository_is_deleted_becomes_unavailable_without_a_request()
    {
        await LeaveOnlyInBackupAsync();
        Directory.Delete(Cluster.File($"target/{Cluster.Namespace}"), recursive: true);
        await StartBackupAsync(CertificateNames.Backup);

        // An upload makes the operator look at all snapshots of the volume, which it otherwise does once a minute.
        await BackUpAsync("later");
        await BackUpAsync("latest");

        SnapshotStatus status = await StatusAsync("old", now => now.Phase == SnapshotPhase.Unavailable);
        status.Backup!.Damage!.Reason.ShouldBe("NoSuchBackup");
        status.Conditions.ShouldAllBe(condition => condition.Status == "False");
        await DeleteAsync("old");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_deleted_snapshot_keeps_its_backup_until_the_restore_from_an_import_is_complete()
    {
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {(await BackUpAsync("first")).Reference}");
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}, placement: {primaryNode: absent}");
        await Cluster.PhaseAsync("restored", "Pending");

        await Cluster.Server.SendAsync(HttpMethod.Delete, PathOf("first"));

        await StatusAsync("first", status => status.Message.Contains("restored through the import imported", StringComparison.Ordinal));
        await Cluster.Admin.OutputAsync(
            "patch", "rvol", "restored", "-n", Cluster.Namespace, "--type=merge", "-p", """{"spec": {"placement": {"primaryNode": ""}}}""");
        await ShouldHoldExpectedAsync("restored");
        await GoneAsync("first");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_backup_that_is_dated_in_the_future_is_not_the_last_success()
    {
        await LeaveOnlyInBackupAsync();
        await Cluster.Admin.OutputAsync(
            "patch", "replicatedvolumesnapshots", "old", "-n", Cluster.Namespace, "--subresource=status", "--type=merge",
            "-p", """{"status": {"time": "2999-01-01T00:00:00Z"}}""");

        await BackUpAsync("later");

        DateTimeOffset taken = (await StatusAsync("later", status => status.Time is not null)).Time!.Value;
        await MetricAsync($$"""colo_backup_last_success_timestamp_seconds{{{Labels}}} {{taken.ToUnixTimeSeconds()}}""");
        await StatusAsync("old", status => status.Time?.Year == 2999);
    }

    private async Task LeaveOnlyInBackupAsync()
    {
        await CreateAsync("old", $"volume: v, backupTarget: {Target}, keepLocal: false");
        await StatusAsync("old", status => status.Phase == SnapshotPhase.Ready);
        (await ColoAsync("snapshot", "create", "v", "--name", "new", "--backup-target", Target, "--full")).EnsureSuccess();
        await StatusAsync("old", status => status.Nodes.Count == 0);
        await DeleteAsync("new");
    }
}
