using Colo.Contracts;
using Colo.Operator.Volumes.Status;

namespace Colo.Operator.Tests;

public sealed class StatusDiffTests
{
    private static readonly ReplicatedVolumeStatus Made = new()
    {
        Phase = VolumePhase.Degraded,
        Message = "node-b has been silent for 1.0 s",
        Term = 3,
        Replicas = [new ReplicaStatus { Node = "node-b", State = "Unreachable", LastSeen = DateTimeOffset.UnixEpoch }],
        Conditions =
            [new VolumeCondition { Type = ConditionType.Ready, Status = "True", Reason = "PrimaryServes", Message = "node-a serves" }],
        Checkpoint = new CheckpointStatus { Sequence = 4 },
    };

    [Fact]
    public void A_status_that_was_read_back_is_not_significant()
    {
        ReplicatedVolumeStatus read = Made with
        {
            RecordRevision = 9,
            RecordId = "r1",
            Initialized = true,
            ObservedGeneration = 2,
            Conditions = [.. Made.Conditions.Select(c => c with { LastTransitionTime = DateTimeOffset.UnixEpoch, ObservedGeneration = 2 })],
        };
        read = VolumeDocument.FromJson<ReplicatedVolumeStatus>(VolumeDocument.ToJson(read));
        StatusDiff.Differs(read, Made).ShouldBeFalse();
        StatusDiff.DiffersAtAll(read, Made).ShouldBeFalse();
    }

    [Fact]
    public void Steps_of_the_coverage_are_not_significant_and_its_end_or_a_first_repair_is()
    {
        StatusDiff.Differs(With(1), With(99)).ShouldBeFalse();
        StatusDiff.Differs(With(99), With(100)).ShouldBeTrue();
        StatusDiff.Differs(With(100), With(100, repaired: 1)).ShouldBeTrue();
        StatusDiff.Differs(With(100, repaired: 100), With(100, repaired: 101)).ShouldBeFalse();

        static ReplicatedVolumeStatus With(int percent, long repaired = 0) =>
            Made with { Replicas = [Made.Replicas[0] with { Checksums = new() { CoveredPercent = percent, RepairedBlocks = repaired } }] };
    }

    [Fact]
    public void Counters_and_sentences_are_not_significant_and_a_phase_or_a_reason_is()
    {
        ReplicatedVolumeStatus later =
            Made with { Message = "node-b has been silent for 2.0 s", Checkpoint = new CheckpointStatus { Sequence = 5 } };
        StatusDiff.Differs(Made, later).ShouldBeFalse();
        StatusDiff.DiffersAtAll(Made, later).ShouldBeTrue();
        StatusDiff.Differs(Made, Made with { Phase = VolumePhase.Protected }).ShouldBeTrue();
        StatusDiff.Differs(Made, Made with { Conditions = [Made.Conditions[0] with { Reason = "Other" }] }).ShouldBeTrue();
    }
}
