using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class PlacedAgainTests
{
    [Fact, Trait("Run", "rare")]
    public async Task A_new_volume_whose_primary_dies_before_it_serves_is_placed_on_other_nodes()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        await volume.UntilAsync(_ => volume.Records.Read() is not null, "the record is created");
        AgentUnderTest dead = volume[volume.Record.Primary];
        await dead.KillAsync();

        await volume.UntilProtectedAsync();

        new[] { volume.Record.Primary, volume.Record.Secondary }.ShouldNotContain(dead.Node);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
    }

    [Theory]
    [InlineData(false, "", 1)]
    [InlineData(true, "", 0)]
    [InlineData(false, "node-b", 0)]
    public void A_volume_that_may_have_been_served_is_not_placed_again(bool isInitialized, string holder, int changes)
    {
        VolumeRecord record = Planning.Given.Record(SecondaryState.Syncing, term: 1) with { RecordId = "id", Initialized = isInitialized };
        Dictionary<string, PoolFacts> pools = new() { ["default"] = new(1L << 40) };
        VolumeInput input = Planning.Given.Input(record, Planning.Given.Silent("node-a", 60), Planning.Given.Empty("node-b")) with
        {
            Holders = ["node-a", holder],
            Candidates = [.. "abcd".Select(letter => new NodeFacts($"node-{letter}") { AgentAnswers = letter != 'a', Pools = pools })],
        };

        VolumePlanner.Plan(input).Actions.OfType<VolumeAction.ReplaceRecord>().Count().ShouldBe(changes);
    }
}
