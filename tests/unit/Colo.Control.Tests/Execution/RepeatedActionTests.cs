using Colo.Contracts;
using Colo.Control.Tests.Planning;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class RepeatedActionTests
{
    [Fact]
    public async Task An_action_that_succeeds_without_changing_the_plan_is_repeated_only_after_a_pause()
    {
        await using FakeAgent primary = await FakeAgent.StartAsync();
        await using FakeAgent agent = await FakeAgent.StartAsync();
        primary.Service.AcceptsPrepare = true;
        primary.Service.Volumes =
        [
            new()
            {
                Uid = Given.Uid, Role = Role.Primary, State = ReplicaState.WaitingArbiter, Term = 7, Suspended = true,
                Peer = new() { Node = "node-b", ReplicationAddress = "127.0.0.1:2" },
            },
        ];
        agent.Service.Volumes =
        [
            new()
            {
                Uid = Given.Uid, Role = Role.Secondary, State = ReplicaState.Running, Term = 7,
                Endpoints = new() { Replication = "127.0.0.1:1" },
            },
        ];
        await using AgentWatcher watcher = new(new AgentWatcherOptions(), TimeProvider.System, NullLogger.Instance);
        watcher.Set("node-a", primary.Address);
        watcher.Set("node-b", agent.Address);
        await Eventually.TrueAsync(() => watcher.Nodes.All(n => watcher.Describe(n).Answers), "the watcher hears both agents");
        using TempDirectory directory = new(onTmpfs: true);
        VolumeRecordFile records = new(directory.Path, Given.Uid);
        records.TryCreate(Given.Record()).Done.ShouldBeTrue();
        FakeTimeProvider time = new();
        VolumeReconciler reconciler =
            new(Given.Uid, watcher, records, new() { Arbiter = ArbiterLocation.InDirectory(directory.Path) }, time);
        ReconcileRequest request =
            new(new() { Metadata = new() { Name = "disk", Uid = Given.Uid }, Spec = Given.Spec() }, VolumeIntent.None);

        async Task<VolumeOutcome> ReconcileAsync()
        {
            VolumeObservation seen = await reconciler.ObserveAsync(request, CancellationToken.None);
            ReconcileDecision decision = await reconciler.PlanAsync(request, seen, CancellationToken.None);
            decision.Plan.ShouldNotBeNull().Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.UpdatePeer>();
            return await reconciler.ExecuteAsync(request, decision, CancellationToken.None);
        }

        (await ReconcileAsync()).Worked.ShouldBeTrue();
        for (int repeat = 0; repeat < 3; repeat++)
        {
            (await ReconcileAsync()).Worked.ShouldBeTrue();
            VolumeOutcome paused = await ReconcileAsync();
            (paused.Worked, paused.RequeueAfter).ShouldBe((false, VolumePlanner.IdleRecheck));
            time.Advance(paused.RequeueAfter);
        }
    }
}
