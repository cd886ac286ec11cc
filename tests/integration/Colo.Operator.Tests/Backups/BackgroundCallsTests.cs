using Colo.Operator.Backups;

namespace Colo.Operator.Tests.Backups;

public sealed class BackgroundCallsTests
{
    [Fact]
    public async Task A_call_that_hangs_is_not_repeated_and_no_later_caller_waits_for_the_target()
    {
        BackgroundCalls<string> calls = new(TimeProvider.System);
        TaskCompletionSource<string> hanging = new();
        Task<string?> PollAsync(string key, Task<string> call) => calls.PollAsync(key, () => call, CancellationToken.None);
        (await PollAsync("a", Task.FromResult("first"))).ShouldBe("first");

        (await PollAsync("a", hanging.Task)).ShouldBe("first");

        (await PollAsync("a", Task.FromResult("not started"))).ShouldBe("first");
        PollAsync("b", hanging.Task).IsCompleted.ShouldBeTrue();
        calls.TryEnd("a").ShouldBeFalse();
        hanging.SetResult("second");
        (await PollAsync("a", Task.FromResult("not started"))).ShouldBe("second");
        calls.TryEnd("a").ShouldBeTrue();
    }
}
