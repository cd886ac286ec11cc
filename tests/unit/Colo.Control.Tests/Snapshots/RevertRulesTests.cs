using Colo.Contracts;
using static Colo.Control.Tests.Snapshots.Examples;

namespace Colo.Control.Tests.Snapshots;

public sealed class RevertRulesTests
{
    private static readonly DateTimeOffset Now = DateTimeOffset.UnixEpoch.AddDays(1);
    private static readonly ReplicatedVolumeSnapshot Target = Taken("good", "v"), Safety = Taken("former", "v", id: 2);
    private static readonly VolumeRecord Intact = new(Guid.NewGuid().ToString("D"), 1, "a", "b", SecondaryState.InSync);
    private static readonly VolumeRecord Marked = Intact with { Fill = VolumeFill.Reverting(Target.RecordedId()!, round: 1) };

    [Fact]
    public void Only_content_that_no_revert_overwrites_is_saved()
    {
        RevertedVolume first = new(Target, Intact), replacing = new(Safety, Marked);

        (first.NeedsSafety, first.Round).ShouldBe((true, 1));
        (replacing.NeedsSafety, replacing.Round).ShouldBe((false, 2));
        RevertRules.Describe([first with { Safety = Safety }]).ShouldEndWith("Its former content is in the snapshot former");
        RevertRules.Describe([replacing]).ShouldEndWith("in place of the revert that had not ended");
    }

    [Theory]
    [InlineData(0, 1, null, null)]
    [InlineData(-61, 1, null, "expired")]
    [InlineData(61, 1, null, "expired")]
    [InlineData(0, 2, null, "another revert has come first")]
    [InlineData(0, 1, SnapshotRefusal.NoSpace, RevertRules.NotSaved)]
    [InlineData(0, 1, SnapshotRefusal.VolumeNotReady, null)]
    [InlineData(-61, 1, SnapshotRefusal.VolumeNotReady, RevertRules.NotSaved)]
    public void A_request_is_refused_only_for_a_cause_that_lasts(int seconds, long round, string? obstacle, string? says)
    {
        RevertedVolume volume = new(Target, Intact) { Round = round, Obstacle = obstacle is null ? null : new(obstacle, "cause") };

        string? refusal = RevertRules.Refusal(Target, RevertRules.Request(Now.AddSeconds(seconds), isOfGroup: false), [volume], Now);

        (refusal?.Split(':')[0]).ShouldBe(says);
    }

    [Fact]
    public void A_request_whose_record_is_marked_does_not_expire() =>
        RevertRules.Refusal(Target, RevertRules.Request(Now, isOfGroup: false), [new(Target, Marked) { Round = 1 }], Now.AddDays(1))
            .ShouldBeNull();

    [Fact]
    public void A_group_is_reverted_only_with_all_its_volumes()
    {
        ReplicatedVolumeSnapshot member = Target with { Spec = Target.Spec with { Group = "g", GroupSize = 2 } };

        RevertRules.Refusal(member, RevertRules.Request(Now, isOfGroup: true), [new(member, Intact)], Now)!.ShouldContain("are missing");
        RevertRules.Refusal(member, RevertRules.Request(Now, isOfGroup: false), [new(member, Intact)], Now).ShouldBeNull();
    }

    [Fact]
    public void A_failed_request_undoes_the_marked_volumes_whose_content_is_saved_and_holds_the_others()
    {
        RevertedVolume saved = new(Target, Marked) { Round = 1, Safety = Safety };
        RevertedVolume open = new(Taken("log", "w"), Intact) { Safety = Safety };

        (saved.UndoneBy, open.UndoneBy).ShouldBe((Safety.RecordedId(), null));
        RevertRules.NotUndone([saved, open]).ShouldBeNull();
        RevertRules.NotUndone([saved with { Safety = null }, open]).ShouldBe(". A revert of v has begun, and is not undone");
    }
}
