using System.Text.Json;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class ConvergenceTests
{
    private const long MebibytesPerSecond = 100;

    [Fact]
    public void A_copy_whose_rest_stays_the_same_is_given_up_after_20_s_of_full_throttle() =>
        SecondsUntilHopeless(second => (second < 30 ? 90 : 99, second, 100)).ShouldBe(50);

    [Fact]
    public void A_large_copy_that_gains_a_fifth_of_what_it_sends_continues() =>
        SecondsUntilHopeless(second => (99, second / 5, 100_000 - (second * MebibytesPerSecond / 5))).ShouldBeNull();

    [Fact]
    public void Only_the_beginnings_of_long_passes_are_compared()
    {
        SecondsUntilHopeless(second => Sawtooth(second, gainPerPass: 1000)).ShouldBeNull();
        SecondsUntilHopeless(second => Sawtooth(second, gainPerPass: 0)).ShouldBe(50);

        static (int, long, long) Sawtooth(int second, long gainPerPass) =>
            (99, 1 + (second / 50), 20_000 - (second / 50 * gainPerPass) - (second % 50 * MebibytesPerSecond));
    }

    private static int? SecondsUntilHopeless(Func<int, (int Throttle, long Passes, long RemainingMebibytes)> at)
    {
        Convergence convergence = new();
        return Enumerable.Range(0, 600).Cast<int?>().FirstOrDefault(second =>
        {
            (int throttle, long passes, long remaining) = at(second!.Value);
            return convergence.IsHopeless(new("query-migrate", JsonElement.Parse(
                $$$"""
                {"status": "active", "cpu-throttle-percentage": {{{throttle}}}, "total-time": {{{second * 1000}}}, "ram":
                 {"dirty-sync-count": {{{passes}}}, "remaining": {{{remaining << 20}}},
                  "transferred": {{{(second * MebibytesPerSecond) << 20}}} }}
                """)));
        });
    }
}
