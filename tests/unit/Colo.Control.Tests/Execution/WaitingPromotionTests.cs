using Colo.Contracts;
using Colo.Control.Tests.Planning;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class WaitingPromotionTests
{
    /// <summary>The fake agent rejects every promotion.</summary>
    [Theory]
    [InlineData(2, 100)]
    [InlineData(0, 800)]
    public async Task A_promotion_is_retried_without_a_backoff_while_a_VM_follows(long followerToken, int thirdPauseMilliseconds)
    {
        await using FakeAgent agent = await FakeAgent.StartAsync();
        agent.Service.Volumes =
            [new() { Uid = Given.Uid, Role = Role.Secondary, State = ReplicaState.Running, Term = 7, FollowerToken = followerToken }];
        await using AgentWatcher watcher = new(new AgentWatcherOptions(), TimeProvider.System, NullLogger.Instance);
        watcher.Set("node-b", agent.Address);
        await Eventually.TrueAsync(() => watcher.Describe("node-b").Answers, "the watcher hears the agent");
        using TempDirectory directory = new(onTmpfs: true);
        VolumeRecordFile records = new(directory.Path, Given.Uid);
        records.TryCreate(Given.Record().TakenOver("node-b", SecondaryState.InSync)).Done.ShouldBeTrue();
        FakeTimeProvider time = new();
        VolumeReconciler reconciler =
            new(Given.Uid, watcher, records, new() { Arbiter = ArbiterLocation.InDirectory(directory.Path) }, time);
        ReconcileRequest request =
            new(new() { Metadata = new() { Name = "disk", Uid = Given.Uid }, Spec = Given.Spec() }, VolumeIntent.None);

        TimeSpan pause = TimeSpan.Zero;
        for (int attempt = 0; attempt < 3; attempt++)
        {
            time.Advance(pause);
            VolumeObservation seen = await reconciler.ObserveAsync(request, CancellationToken.None);
            ReconcileDecision decision = await reconciler.PlanAsync(request, seen, CancellationToken.None);
            decision.Plan.ShouldNotBeNull().State.ShouldBe(VolumeState.Promoting, decision.Plan.Message);
            pause = (await reconciler.ExecuteAsync(request, decision, CancellationToken.None)).RequeueAfter;
        }

        pause.ShouldBe(TimeSpan.FromMilliseconds(thirdPauseMilliseconds));
    }
}
