using Colo.Replication.Tests.Kit;

namespace Colo.Replication.Tests;

/// <summary>The lineages of both copies tell whether unflushed writes were given up, however long ago.</summary>
public sealed class CacheLossTests
{
    [Fact]
    public async Task Writes_that_are_copied_back_do_not_count_as_lost()
    {
        await using LineagePair pair = await WrittenAsync();
        await RestartAsync(pair, pair.A, withMachine: true);
        await pair.SyncAsync(pair.A, pair.B);

        BothShouldHave(pair, new(Count: 1, LastUnrecovered: 0));
    }

    [Fact]
    public async Task The_loss_of_a_degraded_primary_is_passed_to_its_secondary()
    {
        await using LineagePair pair = await WrittenAsync();
        await pair.A.Primary.DetachSecondaryAsync(new(1));
        await RestartAsync(pair, pair.A, withMachine: true);
        pair.A.Primary.HasGivenUpWrites.ShouldBeTrue();
        await pair.SyncAsync(pair.A, pair.B);

        pair.A.Primary.HasGivenUpWrites.ShouldBeFalse();
        BothShouldHave(pair, new(Count: 1, LastUnrecovered: 1));
    }

    [Fact]
    public async Task Writes_are_lost_if_both_copies_lose_power()
    {
        await using LineagePair pair = await WrittenAsync();
        await pair.KillAsync(pair.B, withMachine: true);
        await RestartAsync(pair, pair.A, withMachine: true);
        await pair.OpenSecondaryAsync(pair.B);
        await pair.SyncAsync(pair.A, pair.B);

        BothShouldHave(pair, new(Count: 1, LastUnrecovered: 1));
    }

    [Fact]
    public async Task Writes_are_lost_if_the_secondary_is_replaced_before_they_are_copied_back()
    {
        await using LineagePair pair = await WrittenAsync();
        await RestartAsync(pair, pair.A, withMachine: true);
        pair.A.Lineage.Record.Losses.ShouldBe(new(Count: 1, LastUnrecovered: 0));

        await pair.KillAsync(pair.A);
        pair.Arbiter.NameSecondary("c");
        await pair.OpenPrimaryAsync(pair.A);

        pair.A.Lineage.Record.Losses.ShouldBe(new(Count: 1, LastUnrecovered: 1));
    }

    [Theory]
    [InlineData(true, 1)]
    [InlineData(false, 0)]
    public async Task A_promoted_secondary_remembers_after_a_restart_whether_it_had_lost_power(bool losesPower, long losses)
    {
        await using LineagePair pair = await WrittenAsync();
        await pair.KillAsync(pair.A);
        await pair.KillAsync(pair.B, losesPower);
        await pair.OpenSecondaryAsync(pair.B, starts: false);
        (await pair.PromoteAsync(pair.B)).HasGivenUpWrites.ShouldBe(losesPower);
        await RestartAsync(pair, pair.B, withMachine: false);

        pair.B.Lineage.Record.Losses.ShouldBe(new(losses, losses));
    }

    private static async Task<LineagePair> WrittenAsync()
    {
        LineagePair pair = await LineagePair.RunningAsync();
        await pair.A.Primary.WriteAsync(0, 4096, 0x41);
        return pair;
    }

    private static async Task RestartAsync(LineagePair pair, LineagePair.Node node, bool withMachine)
    {
        await pair.KillAsync(node, withMachine);
        await pair.OpenPrimaryAsync(node);
    }

    private static void BothShouldHave(LineagePair pair, CacheLosses expected) =>
        (pair.A.Lineage.Record.Losses, pair.B.Lineage.Record.Losses).ShouldBe((expected, expected));
}
