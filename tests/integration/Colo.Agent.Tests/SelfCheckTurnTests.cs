using Colo.Agent.Volumes;

namespace Colo.Agent.Tests;

public sealed class SelfCheckTurnTests
{
    [Theory]
    [InlineData(1, 1)]
    [InlineData(10, 1)]
    [InlineData(11, 2)]
    [InlineData(100, 10)]
    public void Every_replica_is_rewritten_once_in_the_fewest_rounds_of_ten(int replicas, int rounds)
    {
        int[][] turns =
        [
            .. Enumerable.Range(7, rounds).Select(round =>
                Enumerable.Range(0, replicas).Where(index => SelfChecks.HasTurn(index, replicas, round)).ToArray()),
        ];

        turns.ShouldAllBe(turn => turn.Length <= 10);
        turns.SelectMany(turn => turn).Order().ShouldBe(Enumerable.Range(0, replicas));
    }
}
