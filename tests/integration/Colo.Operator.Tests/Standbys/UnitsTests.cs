using Colo.Contracts;
using Colo.Operator.Standbys;

namespace Colo.Operator.Tests.Standbys;

public sealed class UnitsTests
{
    private static readonly StandbySpec Spec = new() { Target = "nas" };

    [Fact]
    public void A_group_stays_together_until_each_of_its_claims_has_a_newer_backup()
    {
        StoredBackup[] backups = [Claim("a", 10, "g"), Claim("b", 10, "g"), Claim("a", 20)];

        Unit group = Units.Of(Spec, BackupSet.In(backups)).ShouldHaveSingleItem();
        (group.Sets.Single().Order, group.AwaitsGroup).ShouldBe((10, true));
        Units.Of(Spec, BackupSet.In([.. backups, Claim("b", 30)])).Select(unit => (unit.Key.Name, unit.Sets[0].Order))
            .ShouldBe([("b", 30), ("a", 20)]);
    }

    [Fact]
    public void A_set_counts_only_with_all_its_members_and_without_gaps() =>
        BackupSet.In([Claim("a", 10, "g"), Claim("a", 20, "h"), new(Claim("b", 20, "h")) { Unreadable = new() }, Claim("c", long.MaxValue)])
            .ShouldBeEmpty();

    [Fact]
    public void A_later_term_wins_although_the_clock_of_its_site_is_behind()
    {
        StoredBackup promoted = Claim("a", 10);
        promoted.Tags.Promotion = "1-site";

        Units.Of(Spec, BackupSet.In([promoted, Claim("a", 20)])).Single().Sets.Select(set => set.Order).ShouldBe([10, 20]);
    }

    private static StoredBackup Claim(string name, long time, string group = "") => new()
    {
        Reference = $"colo-system/{name}/{time}",
        Snapshot = new() { TimeUnixMilliseconds = time },
        CompletedUnixMilliseconds = time,
        Tags = new()
        {
            Namespace = "colo-system",
            ClaimNamespace = "shop",
            ClaimName = name,
            Group = group,
            GroupSize = group is ""
            ? "" : "2"
        },
    };
}
