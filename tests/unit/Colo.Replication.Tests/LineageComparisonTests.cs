namespace Colo.Replication.Tests;

public sealed class LineageComparisonTests
{
    private static readonly GenerationId G0 = Id(1);
    private static readonly GenerationId G1 = Id(2);
    private static readonly GenerationId G2 = Id(3);
    private static readonly GenerationId G3 = Id(4);

    [Fact]
    public void Replicas_of_the_same_generation_are_equal() =>
        Verdict(new() { Term = 1, Current = G1, History = [G0] }, new() { Term = 1, Current = G1 }).ShouldBe(LineageVerdict.Same);

    [Fact]
    public void A_new_secondary_gets_everything() =>
        Verdict(new() { Term = 1, Current = G1, History = [G0] }, LineageRecord.Empty).ShouldBe(LineageVerdict.Full);

    [Fact]
    public void A_secondary_at_the_base_of_the_map_gets_a_bitmap_resync() =>
        Verdict(new() { Term = 1, Current = G1, Base = G0, History = [G0] }, new() { Term = 1, Current = G0 })
            .ShouldBe(LineageVerdict.FromBitmap);

    [Fact]
    public void The_map_is_good_for_every_generation_since_its_base() =>
        Verdict(new() { Term = 1, Current = G3, Base = G1, History = [G2, G1, G0] }, new() { Term = 1, Current = G2 })
            .ShouldBe(LineageVerdict.FromBitmap);

    [Fact]
    public void An_older_copy_than_the_base_gets_everything() =>
        Verdict(new() { Term = 1, Current = G3, Base = G1, History = [G2, G1, G0] }, new() { Term = 1, Current = G0 })
            .ShouldBe(LineageVerdict.Full);

    [Fact]
    public void An_interrupted_resync_resumes_unless_another_primary_started_it()
    {
        LineageRecord primary = new() { Term = 1, Current = G2, Base = G0, History = [G1, G0] };
        Verdict(primary, new() { Term = 1, Current = G0, Target = G1 }).ShouldBe(LineageVerdict.FromBitmap);
        Verdict(primary, new() { Term = 1, Current = G0, Target = G3 }).ShouldBe(LineageVerdict.Full);
    }

    [Fact]
    public void Of_two_diverged_replicas_only_the_one_of_the_older_term_is_rolled_back()
    {
        LineageRecord primary = new() { Term = 2, Current = G2, Base = G0, History = [G0] };
        Verdict(primary, new() { Term = 1, Current = G1, Base = G0, History = [G0] }).ShouldBe(LineageVerdict.FromBitmap);
        Verdict(primary, new() { Term = 2, Current = G1, Base = G0, History = [G0] }).ShouldBe(LineageVerdict.Unrelated);
    }

    [Fact]
    public void What_a_former_primary_wrote_while_degraded_is_rolled_back_only_after_a_forced_failover_since()
    {
        LineageRecord primary = new() { Term = 4, Current = G2, Base = G0, History = [G0] };
        LineageRecord alone = new() { Term = 2, Current = G1, Base = G0, History = [G0], ServedAlone = true };
        LineageDecision refused = LineageComparison.Compare(primary, alone);
        refused.Verdict.ShouldBe(LineageVerdict.Unrelated);
        refused.Reason.ShouldContain("served alone under term 2");
        LineageComparison.Compare(primary, alone, new(2)).Verdict
            .ShouldBe(LineageVerdict.Unrelated, "that was forced before it served alone");
        LineageComparison.Compare(primary, alone, new(3)).Verdict.ShouldBe(LineageVerdict.FromBitmap);
    }

    [Fact]
    public void What_a_former_primary_wrote_while_degraded_is_not_rolled_back_by_a_full_copy_either()
    {
        LineageRecord primary = new() { Term = 2, Current = G2, History = [G0] };
        LineageRecord alone = new() { Term = 1, Current = G1, Base = G0, History = [G0], ServedAlone = true };
        Verdict(primary, alone).ShouldBe(LineageVerdict.Unrelated);
        LineageComparison.Compare(primary, alone, new(2)).Verdict.ShouldBe(LineageVerdict.Full);
    }

    [Fact]
    public void A_secondary_without_a_generation_gets_a_full_resync_and_a_newer_one_is_refused()
    {
        LineageRecord primary = new() { Term = 1, Current = G1, History = [G0] };
        Verdict(primary, new() { Term = 1, History = [G1, G0] }).ShouldBe(LineageVerdict.Full);
        Verdict(primary, new() { Term = 1, History = [G0] }).ShouldBe(LineageVerdict.Full);
        Verdict(primary, new() { Term = 1, History = [G2, G1, G0] }).ShouldBe(LineageVerdict.Unrelated);
        Verdict(primary, new() { Term = 1, History = [G3] }).ShouldBe(LineageVerdict.Unrelated);
    }

    [Fact]
    public void A_secondary_of_unknown_lineage_is_refused_by_name()
    {
        LineageDecision decision =
            LineageComparison.Compare(new() { Term = 2, Current = G1, History = [G0] }, new() { Term = 1, Current = G3 });
        decision.Verdict.ShouldBe(LineageVerdict.Unrelated);
        decision.Reason.ShouldContain(G3.ToString());
    }

    [Fact]
    public void A_primary_that_was_restored_to_an_older_generation_does_not_overwrite_a_newer_one()
    {
        LineageDecision decision =
            LineageComparison.Compare(new() { Term = 1, Current = G0 }, new() { Term = 1, Current = G1, History = [G0] });
        decision.Verdict.ShouldBe(LineageVerdict.Unrelated);
        decision.Reason.ShouldContain("older copy");
    }

    private static LineageVerdict Verdict(LineageRecord primary, LineageRecord secondary) =>
        LineageComparison.Compare(primary, secondary).Verdict;

    private static GenerationId Id(byte number) => new(new Guid(number, 0, 0, new byte[8]));
}
