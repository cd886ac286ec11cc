using Colo.Contracts;
using static Colo.Control.Tests.Snapshots.Examples;

namespace Colo.Control.Tests.Snapshots;

public sealed class SnapshotFactsTests
{
    [Theory]
    [InlineData(false, "t", true, 1, true)]
    [InlineData(true, "t", true, 1, false)]
    [InlineData(false, "other", true, 1, false)]
    [InlineData(false, "t", false, 1, false)]
    [InlineData(false, "t", true, -1, false)]
    [InlineData(false, "t", true, 2, false)]
    [InlineData(false, "t", true, 2, true, -1)]
    public void Only_a_newer_complete_backup_in_the_same_target_lets_the_nodes_give_up_a_snapshot(
        bool keepLocal, string target, bool isComplete, int hoursLater, bool isGivenUp, int presentHour = 1)
    {
        ReplicatedVolumeSnapshot own = Of("own", new() { BackupTarget = "t", KeepLocal = keepLocal }, Uploaded("t", true, 0));
        ReplicatedVolumeSnapshot other = Of("other", new() { BackupTarget = target }, Uploaded(target, isComplete, hoursLater));

        SnapshotFacts.IsSuperseded(own, [own, other], DateTimeOffset.UnixEpoch.AddHours(presentHour)).ShouldBe(isGivenUp);

        static SnapshotStatus Uploaded(string target, bool isComplete, int hours) => new()
        {
            Time = DateTimeOffset.UnixEpoch.AddHours(hours),
            Backup = new() { Target = target, Reference = isComplete ? "a/b" : null },
        };
    }

    [Theory]
    [InlineData("t", SnapshotPhase.Ready)]
    [InlineData("other", SnapshotPhase.Unavailable)]
    [InlineData(null, SnapshotPhase.Unavailable)]
    public void A_backup_counts_only_while_the_spec_names_its_target(string? target, SnapshotPhase phase)
    {
        SnapshotStatus before = new() { Id = SnapshotIdentity.IdOf(1), Backup = new() { Target = "t", Reference = "a/b" } };

        new SnapshotFacts(Of("s", new() { Volume = "v", BackupTarget = target }, before), Volume: null, new()).ToStatus().Phase
            .ShouldBe(phase);
    }

    [Theory]
    [InlineData("a,b", null, SnapshotPhase.Ready, "it is on a and b", SnapshotReason.OnBothNodes)]
    [InlineData("a", null, SnapshotPhase.Ready, "it is on a", SnapshotReason.CopyMissing)]
    [InlineData("a,b", "bytes are lost", SnapshotPhase.Unavailable, "bytes are lost", UnreadableBlocks.Reason)]
    [InlineData(null, null, SnapshotPhase.Unavailable, "no node of the volume v has it", SnapshotReason.NotOnNodes)]
    public void The_status_follows_the_copies(string? nodes, string? loss, SnapshotPhase phase, string message, string protection)
    {
        VolumeSnapshots seen = new() { All = nodes is null ? [] : [On(nodes.Split(',')) with { Loss = loss, Unprotected = loss }] };

        SnapshotStatus status = new SnapshotFacts(Taken("s", "v"), Volume(), seen).ToStatus();

        (status.Phase, status.Message).ShouldBe((phase, message));
        status.Conditions.Single(condition => condition.Type == ConditionType.Protected).Reason.ShouldBe(protection);
    }

    [Theory]
    [InlineData(null, SnapshotPhase.Deleting, "it is being removed")]
    [InlineData("copy", SnapshotPhase.Ready, "The deletion waits until it is copied to copy")]
    public void A_deleted_snapshot_stays_ready_for_its_reader(string? reader, SnapshotPhase phase, string says)
    {
        SnapshotFacts facts = new(Taken("s", "v"), Volume(), new() { All = [On("a")] }) { IsDeleted = true, Reader = reader };

        facts.ToStatus().Phase.ShouldBe(phase);
        facts.ToStatus().Message.ShouldContain(says);
    }
}
