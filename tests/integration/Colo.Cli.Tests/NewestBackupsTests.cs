using Colo.Cli.Backups;
using Colo.Contracts;

namespace Colo.Cli.Tests;

public sealed class NewestBackupsTests
{
    private readonly List<string> warnings = [];

    [Fact]
    public void A_group_that_lacks_a_backup_is_passed_over()
    {
        CatalogEntry[] monday = [InGroup("data", 1), InGroup("log", 1)];

        NewestBackups.Of([.. monday, InGroup("log", 2)], warnings.Add).ShouldBe(monday);
        warnings.ShouldHaveSingleItem().ShouldContain("shop/log is incomplete");
    }

    [Fact]
    public void A_claim_that_was_created_again_does_not_hide_its_former_volume()
    {
        CatalogEntry former = Backup("former", "db", 2), empty = Backup("empty", "db", 3);

        NewestBackups.Of([Backup("former", "db", 1), former, empty], warnings.Add).ShouldBe([former, empty]);
        warnings.ShouldHaveSingleItem().ShouldContain("shop/db gets 2 snapshots");
    }

    [Fact]
    public void A_name_that_was_used_again_means_the_backup_that_is_not_deleted()
    {
        CatalogEntry deleted = Backup("db", "db", 1) with { GivenName = "latest", DeletedAt = DateTimeOffset.UnixEpoch };
        CatalogEntry live = Backup("db", "db", 2) with { GivenName = "latest" };

        BackupNames.Named([deleted, live], "latest").ShouldBe([live]);
        BackupNames.Named([deleted], "latest").ShouldBe([deleted]);
    }

    private static CatalogEntry InGroup(string claim, int day) => Backup(claim, claim, day) with { Group = $"day-{day}", GroupSize = 2 };

    private static CatalogEntry Backup(string volume, string claim, int day) =>
        new($"colo-system/{volume}/{day:x64}", DateTimeOffset.UnixEpoch.AddDays(day), 1 << 20) { Claim = $"shop/{claim}" };
}
