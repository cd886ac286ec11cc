using System.Security.Cryptography;
using Colo.Contracts;
using Colo.Operator.Backups;

namespace Colo.Operator.Tests.Backups;

public sealed class CatalogPagesTests
{
    private static readonly BackupFailure WrongPassword = new() { Reason = "WrongPassword", Message = "no key matches" };

    [Fact]
    public void A_list_that_exceeds_a_ConfigMap_comes_in_pages_with_each_backup_once()
    {
        ListBackupsReply listed = new() { Backups = { Enumerable.Range(0, 25_000).Select(i => Backup($"colo-system/volume-{i / 50}")) } };
        List<string> references = [];
        int pages = 0;

        for (string? after = ""; after is not null; pages++)
        {
            byte[] answer = CatalogPages.Encode(listed, after);
            answer.Length.ShouldBeLessThan(1 << 20);
            CatalogPage page = BackupCatalog.Decode(answer);
            references.AddRange(page.Entries.Select(entry => entry.Reference));
            after = page.Next;
        }

        pages.ShouldBeGreaterThan(1);
        references.ShouldBe(listed.Backups.Select(backup => backup.Reference).Order(StringComparer.Ordinal));
    }

    [Fact]
    public void An_unreadable_repository_is_a_warning_unless_nothing_else_is_listed()
    {
        ListBackupsReply listed = new() { Skipped = { ["a/b"] = WrongPassword } };
        BackupCatalog.Decode(CatalogPages.Encode(listed, "")).Error.ShouldBe("WrongPassword: no key matches");

        listed.Backups.Add(Backup("a/c"));

        CatalogPage page = BackupCatalog.Decode(CatalogPages.Encode(listed, ""));
        (page.Error, page.Entries.Count).ShouldBe((null, 1));
        page.Warnings.ShouldBe(["a/b: WrongPassword: no key matches"]);
    }

    private static StoredBackup Backup(string repository) => new()
    {
        Reference = $"{repository}/{RandomNumberGenerator.GetHexString(64, lowercase: true)}",
        Snapshot = new() { TimeUnixMilliseconds = 1_800_000_000_000, SizeBytes = 1 << 30 },
        Tags = new()
        {
            Namespace = repository.Split('/')[0],
            SnapshotName = $"snapshot-{Guid.NewGuid()}",
            ClaimNamespace = "shop",
            ClaimName = "db",
        },
    };
}
