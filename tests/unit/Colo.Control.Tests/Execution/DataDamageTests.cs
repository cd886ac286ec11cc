using Colo.Contracts;
using Colo.Control.Tests.Planning;

namespace Colo.Control.Tests.Execution;

public sealed class DataDamageTests
{
    private const long Block = 4096, SizeBytes = 1000 * Block;

    [Fact]
    public void Each_copy_shows_its_coverage_and_an_older_agent_covers_nothing()
    {
        VolumeStatus almost = Copy(), older = Copy();
        (almost.Checksums.CoveredBytes, older.Checksums) = (SizeBytes - Block, null);

        ReplicatedVolumeStatus status = StatusOf(almost, older);

        status.Replicas.Select(replica => replica.Checksums!.CoveredPercent).ShouldBe([99, 0]);
        status.Conditions.Single(c => c.Type == ConditionType.DataDamaged).Status.ShouldBe("False");
    }

    [Fact]
    public void Different_damaged_blocks_of_two_copies_fail_no_read()
    {
        ReplicatedVolumeStatus status = StatusOf(Copy((1, 2)), Copy((3, 1)));

        DataDamage.In(status)!.Reason.ShouldBe(ConditionReason.OneCopyDamaged);
        DataDamage.In(status)!.Message.ShouldContain("8.0 KiB on node-a, 4.0 KiB on node-b");
        DataDamage.EventsBetween(StatusOf(Copy(), Copy()), status).ShouldBeEmpty();
    }

    [Fact]
    public void Blocks_that_both_copies_lack_are_named_once_and_do_not_change_the_phase()
    {
        ReplicatedVolumeStatus healthy = StatusOf(Copy(), Copy()), status = StatusOf(Copy((1, 2), (9, 1)), Copy((2, 5)));

        VolumeEvent lost = DataDamage.EventsBetween(healthy, status).ShouldHaveSingleItem();
        lost.Reason.ShouldBe(VolumeEvent.DataDamaged);
        lost.Message.ShouldContain(": 4096 bytes at offset 8192. Overwrite the whole blocks");
        DataDamage.EventsBetween(status, status).ShouldBeEmpty();
        (healthy.Phase, status.Phase).ShouldBe((VolumePhase.Protected, VolumePhase.Protected));
        status.Message.ShouldEndWith("damaged and cannot be read");
    }

    [Fact]
    public void A_stale_secondary_is_no_good_copy() =>
        DataDamage.In(StatusOf(Copy((1, 1)), Copy(), SecondaryState.Stale))!.Message
            .ShouldContain("4096 bytes at offset 4096. The resync of node-b");

    [Fact]
    public void An_outage_of_an_agent_does_not_hide_the_damage()
    {
        ReplicatedVolumeStatus before = StatusOf(Copy((1, 1)), Copy((1, 1)));

        DataDamage.FailsReads(StatusOf(null, Copy((1, 1)), before: before)).ShouldBeTrue();
        DataDamage.FailsReads(StatusOf(new() { Opening = true }, Copy((1, 1)), before: before)).ShouldBeTrue();
        DataDamage.In(StatusOf(Copy(), Copy(), before: before)).ShouldBeNull();
    }

    [Fact]
    public void Only_a_new_repair_is_an_event()
    {
        VolumeStatus repaired = Copy();
        repaired.Checksums.RepairedBlocks = 3;
        ReplicatedVolumeStatus status = StatusOf(Copy(), repaired);

        DataDamage.EventsBetween(StatusOf(Copy(), Copy()), status).ShouldHaveSingleItem().Message.ShouldEndWith("node-b so far: 3");
        DataDamage.EventsBetween(status, status).ShouldBeEmpty();
    }

    [Fact]
    public void An_excessive_report_gives_a_small_status()
    {
        VolumeStatus report = Copy();
        report.Checksums.CoveredBytes = long.MaxValue;
        report.Checksums.Damaged.AddRange(
            Enumerable.Range(0, 300).Select(_ => new DiskRange { OffsetBytes = long.MaxValue, LengthBytes = long.MaxValue }));
        report = ReportCheck.OrFaulted(report);

        ReplicatedVolumeStatus status = StatusOf(report, report);

        status.Replicas[0].Checksums!.CoveredPercent.ShouldBe(100);
        status.Replicas[0].Checksums!.Damaged!.Count.ShouldBe(ChecksumReport.MaxRanges);
        DataDamage.In(status)!.Message.Length.ShouldBeLessThan(VolumeStatus.MaxTextLength);
    }

    [Fact]
    public void Damage_and_the_end_of_the_coverage_cause_a_reconcile_and_its_steps_do_not()
    {
        VolumeStatus begun = Copy(), almost = Copy();
        (begun.Checksums.CoveredBytes, almost.Checksums.CoveredBytes) = (0, SizeBytes - Block);

        ReportDiff.Differs(begun, almost).ShouldBeFalse();
        ReportDiff.Differs(almost, Copy()).ShouldBeTrue();
        ReportDiff.Differs(Copy((1, 1)), Copy((2, 1))).ShouldBeTrue();
    }

    private static VolumeStatus Copy(params (long First, long Count)[] blocks) => new()
    {
        State = ReplicaState.Running,
        SizeBytes = SizeBytes,
        Checksums = new()
        {
            CoveredBytes = SizeBytes,
            DamagedBytes = blocks.Sum(run => run.Count) * Block,
            Damaged = { blocks.Select(run => new DiskRange { OffsetBytes = run.First * Block, LengthBytes = run.Count * Block }) },
        },
    };

    /// <param name="primary">Null: its agent is unreachable.</param>
    private static ReplicatedVolumeStatus StatusOf(
        VolumeStatus? primary, VolumeStatus secondary, SecondaryState state = SecondaryState.InSync, ReplicatedVolumeStatus? before = null)
    {
        ObservedReplica first = primary is null ? Given.Silent("node-a", 1) : Given.Primary();
        VolumeInput input = Given.Input(Given.Record(state), first, Given.Secondary());
        VolumeObservation seen = new(input.Record, null, input.Nodes, new Dictionary<string, ObservedAgent>(StringComparer.Ordinal)
        {
            ["node-a"] = new("node-a", TimeSpan.Zero, null, null, primary),
            ["node-b"] = new("node-b", TimeSpan.Zero, null, null, secondary),
        });
        return DataDamage.AddTo(VolumeStatusBuilder.Build(VolumePlanner.Plan(input), input, seen, null), seen, before);
    }
}
