using Colo.Contracts;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>The control plane pauses between its observation and its actions.</summary>
public sealed class OldPlanTests
{
    [Fact]
    public async Task A_secondary_that_got_in_sync_after_the_poll_is_detached_before_it_is_replaced()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(nodes: 3);
        VolumeObservation seen = (await volume.UntilProtectedAsync()).Seen;
        VolumeRecord before = volume.Record;
        volume.Excluded.Add(before.Secondary);
        await volume.UntilAsync(_ => volume.Record.SecondaryState == SecondaryState.Stale, "the secondary is detached");
        volume.AfterPoll = async () =>
        {
            volume.AfterPoll = null;
            await Eventually.TrueAsync(
                async () => await TryAsync(new VolumeAction.StartSecondary(before.Secondary, before.Term))
                    && await TryAsync(new VolumeAction.AttachSecondary(before.Primary, before.Term, before.Secondary)),
                "another leader has attached the secondary");
            await Eventually.TrueAsync(() => volume.Record.SecondaryState == SecondaryState.InSync, "the secondary is in sync");
        };

        VolumeOutcome outcome = await volume.UntilAsync(_ => volume.AfterPoll is null, "the agents are polled");

        outcome.Plan!.Actions.ShouldHaveSingleItem().ShouldBeOfType<VolumeAction.DetachSecondary>();
        volume.Record.Secondary.ShouldBe(before.Secondary);

        async Task<bool> TryAsync(VolumeAction action) => (await volume.Executor().DoAsync(action, seen, CancellationToken.None)).Done;
    }

    [Fact]
    public async Task A_candidate_rejects_a_return_to_a_checkpoint_that_has_aged_since_the_plan()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--self-check-interval", "1s"]);
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Mode = VolumeMode.MicroCheckpoint } };
        VolumeObservation seen = (await volume.UntilProtectedAsync()).Seen;
        VolumeRecord before = volume.Record;
        (string candidate, long term) = (before.Secondary, before.Term + 1);
        await Guest.WriteAsync(volume.GuestUri(), 0x5a);
        await Eventually.TrueAsync(
            async () => (await volume[candidate].FindStatusAsync(VolumeFixture.Uid))?.UncheckpointedSeconds > 15, "the write has aged");

        string check = await DoAsync(new VolumeAction.CheckCandidate(candidate, term, RecoveryPoint.LastCheckpoint));
        VolumeRecord next = before.TakenOver(candidate, SecondaryState.Stale, point: RecoveryPoint.LastCheckpoint);
        await DoAsync(new VolumeAction.ReplaceRecord(before, next, "an old plan"));
        string promotion = await DoAsync(new VolumeAction.Promote(candidate, term, RecoveryPoint.LastCheckpoint));

        check.ShouldContain("This call allows 15 s");
        promotion.ShouldContain("This call allows 15 s");
        await DoAsync(new VolumeAction.Promote(candidate, term, RecoveryPoint.LatestWrite));
        await volume.UntilProtectedAsync();
        await Guest.ExpectAsync(volume.GuestUri(), 0x5a);

        async Task<string> DoAsync(VolumeAction action) => (await volume.Executor().DoAsync(action, seen, CancellationToken.None)).Message;
    }
}
