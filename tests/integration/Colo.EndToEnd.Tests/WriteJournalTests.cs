using Colo.Testing;

namespace Colo.EndToEnd.Tests;

/// <summary>A journal that accepted everything would make every test that uses it pass.</summary>
public sealed class WriteJournalTests
{
    private const int Slots = 4;
    private const int SlotBytes = 512;

    private readonly WriteJournal journal = new(Slots, runId: 7, SlotBytes);
    private readonly byte[] disk = new byte[Slots * SlotBytes];

    [Fact]
    public void An_acknowledged_write_that_is_there_is_counted()
    {
        Write(slot: 1, acknowledge: true);

        Verify(disk).ShouldBe(1);
    }

    [Fact]
    public void An_acknowledged_write_that_is_missing_or_older_is_detected()
    {
        Write(slot: 1, acknowledge: true);
        byte[] older = [.. disk];
        Write(slot: 1, acknowledge: true);

        Should.Throw<InvalidDataException>(() => Verify(older)).Message.ShouldContain("slot 1: intact, number 1; acknowledged 2");
        Should.Throw<InvalidDataException>(() => Verify(new byte[disk.Length])).Message.ShouldContain("number 0");
    }

    [Fact]
    public void A_torn_slot_and_one_in_the_wrong_place_are_detected()
    {
        Write(slot: 1, acknowledge: true);
        byte[] torn = [.. disk];
        torn[(2 * SlotBytes) - 1] ^= 1;
        byte[] misplaced = [.. disk];
        disk.AsSpan(SlotBytes, SlotBytes).CopyTo(misplaced.AsSpan(2 * SlotBytes));

        Should.Throw<InvalidDataException>(() => Verify(torn)).Message.ShouldContain("slot 1: torn or misplaced");
        Should.Throw<InvalidDataException>(() => Verify(misplaced)).Message.ShouldContain("slot 2: torn or misplaced");
    }

    [Fact]
    public void A_write_without_an_answer_may_be_there_or_not_but_stays_what_was_read()
    {
        Write(slot: 1, acknowledge: true);
        byte[] before = [.. disk];
        Write(slot: 1, acknowledge: false);
        Write(slot: 2, acknowledge: false);
        byte[] half = [.. disk];
        before.AsSpan(2 * SlotBytes, SlotBytes).CopyTo(half.AsSpan(2 * SlotBytes));

        Verify(half);

        Should.Throw<InvalidDataException>(() => Verify(before)).Message.ShouldContain("slot 1: intact, number 1; acknowledged 2");
        Should.Throw<InvalidDataException>(() => Verify(disk)).Message.ShouldContain("slot 2: intact, number 3; acknowledged 0");
    }

    [Fact]
    public void A_pending_write_that_lands_after_a_newer_acknowledged_one_is_detected()
    {
        Write(slot: 1, acknowledge: false);
        byte[] late = [.. disk];
        Write(slot: 1, acknowledge: true);

        journal.Verify(late).Errors.ShouldHaveSingleItem().ShouldContain("number 1; acknowledged 2");
    }

    [Theory]
    [InlineData(2, false, 0)]
    [InlineData(1, true, 0)]
    [InlineData(1, false, 1)]
    [InlineData(3, true, 1)]
    public void A_wrong_read_is_reported_even_if_the_disk_is_right_in_the_end(long expected, bool allowNewer, int errors)
    {
        Write(slot: 0, acknowledge: true);
        Write(slot: 0, acknowledge: true);

        journal.CheckRead(0, disk.AsSpan(0, SlotBytes), expected, allowNewer);

        journal.Verify(disk).Errors.Count.ShouldBe(errors);
    }

    private int Verify(byte[] content) => journal.Verify(content, pin: true).EnsureSuccess();

    private void Write(int slot, bool acknowledge)
    {
        long number = journal.Begin(slot, disk.AsSpan(slot * SlotBytes, SlotBytes));
        if (acknowledge)
        {
            journal.Acknowledge(slot, 1, number);
        }
    }
}
