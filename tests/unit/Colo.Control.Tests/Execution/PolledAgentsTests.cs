using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class PolledAgentsTests
{
    [Fact]
    public async Task A_pause_of_the_control_plane_does_not_count_as_silence_of_an_agent()
    {
        FakeTimeProvider time = new();
        PolledAgents agents = new(new Dictionary<string, AgentConnection>(), time);
        async Task<TimeSpan> SilenceAfterAsync(int seconds)
        {
            time.Advance(TimeSpan.FromSeconds(seconds));
            return (await agents.LookAsync("v", ["a"], CancellationToken.None)).Single().SilentFor;
        }

        (await SilenceAfterAsync(60)).ShouldBe(TimeSpan.FromTicks(1));
        (await SilenceAfterAsync(5)).TotalSeconds.ShouldBe(5, tolerance: 0.001);
    }

    [Fact]
    public async Task A_pause_during_a_second_failed_poll_does_not_count_as_silence()
    {
        FakeTimeProvider time = new();
        PolledAgents agents = new(new Dictionary<string, AgentConnection>(), time);
        await agents.LookAsync("v", ["a"], CancellationToken.None);
        time.Advance(TimeSpan.FromSeconds(1));

        time.AutoAdvanceAmount = TimeSpan.FromMinutes(1);

        (await agents.LookAsync("v", ["a"], CancellationToken.None)).Single().SilentFor.TotalSeconds.ShouldBe(1, tolerance: 0.001);
    }
}
