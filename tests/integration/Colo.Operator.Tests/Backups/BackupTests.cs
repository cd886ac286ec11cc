using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Kube;

namespace Colo.Operator.Tests.Backups;

public sealed class BackupTests(KubeApiServerFixture kube) : BackupClusterTest(kube)
{
    [Fact]
    public async Task A_second_backup_stores_only_the_change_and_restores_after_its_namespace_and_volume_are_deleted()
    {
        await Cluster.AnnotateAsync("v", $"colo.dev/claim={Tenant}/db");
        BackupStatus full = await BackUpAsync("first");
        await WriteAsync("write -P 7 2M 64k");
        string labels = SnapshotOrigin.FormatLabels(Enumerable.Range(0, 99).Select(i => KeyValuePair.Create($"example.com/a_{i}", "b")));
        SnapshotOrigin origin = new("Block", Filesystem: null, "fast", "ReadWriteMany,ReadWriteOnce", labels);
        await CreateAsync("second", "volume: v");
        await Cluster.Admin.OutputAsync(
        [
            "annotate", ReplicatedVolumeSnapshot.Plural, "second", "-n", Cluster.Namespace, "colo.dev/given-name=nightly",
            .. origin.ToAnnotations().Select(annotation => $"{annotation.Key}={annotation.Value}"),
        ]);
        await CreateAsync("second", $"volume: v, backupTarget: {Target}");
        BackupStatus incremental = (await StatusAsync("second", status => status.Backup?.Reference is not null)).Backup!;

        full.Reference.ShouldStartWith($"{Cluster.Namespace}/{(await Cluster.VolumeAsync("v"))["metadata"]!["uid"]}/");
        full.StoredBytes.ShouldBeGreaterThan(DataBytes);
        incremental.StoredBytes.ShouldBeInRange(1, DataBytes / 8);
        await MetricAsync($$"""colo_backup_stored_bytes{{{Labels}}} {{incremental.StoredBytes}}""");

        await DeleteAsync("first");
        await Cluster.Admin.OutputAsync("delete", "namespace", Tenant, "--wait=false");
        await DeleteAsync("second");
        await Cluster.Admin.OutputAsync("delete", "rvol", "v", "-n", Cluster.Namespace);

        CatalogEntry entry = (await ListAsync(Target)).Entries.Where(backup => backup.DeletedAt is null).ShouldHaveSingleItem();
        (entry.Reference, entry.Snapshot, entry.Claim, entry.SizeBytes)
            .ShouldBe((incremental.Reference!, "second", $"{Tenant}/db", 16L << 20));
        (SnapshotOrigin.Of(entry), entry.GivenName).ShouldBe((origin, "nightly"));
        await CreateAsync("imported", $"backupTarget: {Target}, backup: {entry.Reference}");
        (await StatusAsync("imported", status => status.Phase == SnapshotPhase.Ready)).Size.ShouldBe(new ByteQuantity(16 << 20));
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}");
        await Cluster.PhaseAsync("restored", "Protected");
        string uri = (await Cluster.StatusAsync("restored", "endpoint.uri"))!;
        (await Tool.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", Expected, uri)).EnsureSuccess();

        await DeleteAsync("imported");
        (await ListAsync(Target)).Entries.ShouldContain(entry);
    }

    [Fact, Trait("Run", "rare")]
    public async Task Deleting_all_snapshots_and_volumes_leaves_the_backups_until_they_are_purged_and_an_import_keeps_one()
    {
        string[] target = [$"--target={Target}", $"--operator-namespace={Cluster.Namespace}"];
        await BackUpAsync("first");
        await WriteAsync("write -P 7 2M 64k");
        string second = (await BackUpAsync("second")).Reference!;
        (await ColoAsync(["backup", "purge", "first", .. target])).Error.ShouldContain("is not deleted");
        (await AskAsync(BackupCatalog.PurgeRequest(Target, [second]))).Entries.ShouldBeEmpty();

        await Cluster.Admin.OutputAsync("delete", "replicatedvolumesnapshots,rvol", "--all", "-n", Cluster.Namespace);

        (await ColoAsync(["backup", "list", .. target])).EnsureSuccess().ShouldMatch("(?s)DELETED.*kept until.*kept until");
        string imported = (await ColoAsync(["backup", "import", .. target])).EnsureSuccess().Trim().Split('/')[^1];
        (await ColoAsync("snapshot", "restore", imported, "restored")).EnsureSuccess();
        string uri = (await Cluster.StatusAsync("restored", "endpoint.uri"))!;
        (await Tool.RunAsync("qemu-img", "compare", "-f", "raw", "-F", "raw", Expected, uri)).EnsureSuccess();

        (await ColoAsync(["backup", "purge", "--all", .. target])).EnsureSuccess().ShouldContain("of v is purged");
        CatalogEntry left = (await ListAsync(Target)).Entries.ShouldHaveSingleItem();
        (left.Reference, left.DeletedAt).ShouldBe((second, null));
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_wrong_password_is_reported_and_the_upload_resumes()
    {
        const string Wrong = "second-secret-of-the-test";
        await BackUpAsync("first");
        await File.WriteAllTextAsync(Cluster.File("password"), Wrong);

        await CreateAsync("second", $"volume: v, backupTarget: {Target}");

        SnapshotStatus failed = await StatusAsync("second", status => status.Backup?.Reason == "WrongPassword");
        failed.Conditions.ShouldContain(condition => condition.Type == "Ready" && condition.Status == "False");
        await MetricAsync($$"""colo_backup_failing{{{Labels}},reason="WrongPassword"} 1""");
        (await ListAsync(Target)).Error.ShouldStartWith("WrongPassword");
        await WriteAsync("write -P 7 2M 64k");
        (await Cluster.StatusAsync("v", "phase")).ShouldBe("Protected");

        await File.WriteAllTextAsync(Cluster.File("password"), Password);
        (await StatusAsync("second", status => status.Phase == SnapshotPhase.Ready)).Backup!.Reason.ShouldBeNull();
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_restore_from_a_damaged_pack_names_the_cause_and_serves_no_disk()
    {
        string reference = (await BackUpAsync("first")).Reference!;
        await LeaveBackupAsync("first");
        await DeleteAsync("first");
        DamagePack();

        await CreateAsync("imported", $"backupTarget: {Target}, backup: {reference}");
        await Cluster.CreateVolumeAsync("restored", "size: 16Mi, source: {snapshot: imported}");

        await Eventually.TrueAsync(
            async () => (await Cluster.StatusAsync("restored", "fill.message"))?.Contains("Damaged", StringComparison.Ordinal) == true,
            "the status names the damage");
        (await Cluster.ConditionAsync("restored", "Ready")).ShouldBe("False");
    }

    [Fact, Trait("Run", "rare")]
    public async Task A_target_that_is_unknown_or_has_the_certificate_of_an_agent_is_named_and_a_deletion_says_what_to_do()
    {
        await CreateAsync("typo", "volume: v, backupTarget: ofsite");
        (await StatusAsync("typo", status => status.Backup?.Reason == "UnknownTarget")).Backup!.Message!.ShouldContain($"or use {Target}");
        (await ListAsync("ofsite")).Error.ShouldStartWith("UnknownTarget");
        await DeleteAsync("typo");

        await BackUpAsync("first");
        await StartBackupAsync($"{Cluster.Node("a")}.colo-agent");
        await CreateAsync("second", $"volume: v, backupTarget: {Target}");
        await StatusAsync("second", now => now.Backup?.Message?.Contains("must be for colo-backup", StringComparison.Ordinal) == true);

        await Cluster.Admin.OutputAsync("delete", "replicatedvolumesnapshots", "first", "-n", Cluster.Namespace, "--wait=false");
        await Cluster.EventAsync("first", "BackupNotDeleted");
        await LeaveBackupAsync("first");
        await GoneAsync("first");
    }
}
