using Colo.Contracts;
using static Colo.Control.Tests.Snapshots.Examples;

namespace Colo.Control.Tests.Snapshots;

public sealed class SourceRulesTests
{
    [Fact]
    public void A_source_must_exist_and_fit()
    {
        SourceRules.Refusal("s", snapshot: null, Volume())!.Fault!.ShouldContain("does not exist");
        SourceRules.Refusal("s", Taken("s", "v"), Volume(Size / 2))!.Fault!.ShouldContain("needs a size of 64Mi");
        SourceRules.Refusal("s", Taken("s", "v"), Volume()).ShouldBeNull();
    }

    [Theory]
    [InlineData(null, null, "a")]
    [InlineData("b", null, "b")]
    [InlineData("b", "the copy on b is damaged", "a")]
    [InlineData("gone", null, "a")]
    public void A_reader_keeps_its_node_unless_a_copy_is_damaged(string? former, string? unprotected, string chosen) =>
        SourceRules.OnNodes(Taken("s", "v"), On("a", "b") with { Unprotected = unprotected }, former)!.Node.ShouldBe(chosen);

    [Theory]
    [InlineData(null, "a/b", false)]
    [InlineData("bytes are lost", "a/b", true)]
    [InlineData("bytes are lost", null, false)]
    public void A_complete_backup_replaces_copies_that_have_lost_blocks(string? loss, string? reference, bool readsBackup)
    {
        ReplicatedVolumeSnapshot snapshot =
            Of("s", new() { BackupTarget = "t" }, new() { Backup = new() { Target = "t", Reference = reference } });

        (SourceRules.OnNodes(snapshot, On("a") with { Loss = loss }) is null).ShouldBe(readsBackup);
    }
}
