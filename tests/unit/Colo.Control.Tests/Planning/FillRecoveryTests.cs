using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

public sealed class FillRecoveryTests
{
    private static readonly ReplicatedVolumeSpec Spec = Given.Spec() with { Source = new() { Nbd = "nbd://images" } };
    private static readonly VolumeRecord Filling =
        Given.Record(SecondaryState.Syncing) with { Initialized = true, Fill = new() { Source = Spec.Source.Id, Bytes = 1 << 20 } };
    private static readonly ObservedReplica Partial = Given.Secondary() with { Connected = false, Fill = FillState.Pending };
    private static readonly VolumeInput PrimaryLost = Given.Input(Filling, Given.Silent("node-a", 15), Partial, Spec) with
    {
        Candidates = [.. "abc".Select(letter => PlacementTests.Node($"node-{letter}"))],
    };

    [Theory]
    [InlineData(FillState.Pending, 15, false, true)]
    [InlineData(FillState.Copied, 15, false, true)]
    [InlineData(FillState.Copied, 14, false, false)]
    [InlineData(FillState.Copied, 15, true, false)]
    [InlineData(FillState.Complete, 60, false, false)]
    public void Only_a_fill_replaces_its_lost_secondary_early(FillState state, int seconds, bool wasStopped, bool isReplaced)
    {
        VolumeInput input = PrimaryLost with
        {
            Record = Filling with { Fill = Filling.Fill! with { State = state } },
            Nodes =
            [
                Given.Primary(stage: ReplicaState.Degraded) with { Connected = false },
                Given.Silent("node-b", seconds) with { StoppedGracefully = wasStopped },
            ],
        };

        VolumePlanner.Plan(input).NewCopies.ShouldBe(isReplaced ? ["node-c"] : []);
    }

    [Fact]
    public void A_fill_without_a_successor_starts_again_on_an_empty_node_in_a_new_term()
    {
        VolumeRecord next =
            VolumePlanner.Plan(PrimaryLost).Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.ReplaceRecord>().Next;

        (next.Primary, next.Term, next.Fill!.Bytes, next.MayHoldData).ShouldBe(("node-c", 8, 0, false));
    }

    [Fact]
    public void A_volume_that_a_guest_may_have_used_never_starts_again()
    {
        VolumeInput[] inputs =
        [
            PrimaryLost with { Record = Filling with { Fill = null } },
            PrimaryLost with { Record = Filling with { Fill = new() { State = FillState.Complete } } },
            PrimaryLost with { Record = Filling with { Fill = VolumeFill.Reverting("0123456789abcdef", 1) } },
            PrimaryLost with { Nodes = [PrimaryLost.Nodes[0], Partial with { Fill = FillState.Complete }] },
            PrimaryLost with { UnheardNodes = ["node-a"] },
        ];

        inputs.ShouldAllBe(input => !VolumePlanner.Plan(input).NewCopies.Any());
    }
}
