using Colo.Contracts;
using Microsoft.Extensions.Time.Testing;

namespace Colo.Control.Tests.Execution;

public sealed class DamageWatchTests
{
    private readonly FakeTimeProvider time = new();
    private readonly DamageWatch watch;

    public DamageWatchTests() => watch = new(time);

    [Fact]
    public void Damage_of_one_copy_needs_a_verify_after_a_few_seconds()
    {
        watch.Update(Copy(), [Copy(0)], null).ShouldBe(DamageState.Watched);
        time.Advance(TimeSpan.FromSeconds(5));
        watch.Update(Copy(), [Copy(0)], null).ShouldBe(DamageState.NeedsVerify);
        watch.Update(Copy(), [Copy(0)], null).ShouldBe(DamageState.NeedsVerify, "the call may have failed");
    }

    [Fact]
    public void Damage_on_the_third_copy_alone_needs_a_verify()
    {
        watch.Update(Copy(), [Copy(), Copy(0)], null);
        time.Advance(TimeSpan.FromSeconds(5));

        watch.Update(Copy(), [Copy(0), Copy()], null).ShouldBe(DamageState.NeedsVerify);
    }

    [Fact]
    public void Damage_that_both_copies_have_needs_none() => watch.Update(Copy(0), [Copy(0)], null).ShouldBe(DamageState.None);

    [Fact]
    public void Damage_that_a_verify_has_left_gets_no_further_one_until_it_changes()
    {
        watch.Update(Copy(0), [Copy(0, 8192)], null);
        time.Advance(TimeSpan.FromSeconds(5));
        watch.Update(Copy(0), [Copy(0, 8192)], null).ShouldBe(DamageState.NeedsVerify);
        VerifyStatus failed = new() { Id = "first", State = VerifyState.Failed, Ended = time.GetUtcNow() };

        watch.Update(Copy(0), [Copy(0, 8192, 16384)], failed).ShouldBe(DamageState.Watched);
        time.Advance(TimeSpan.FromHours(1));
        watch.Update(Copy(0), [Copy(0, 8192)], failed).ShouldBe(DamageState.None);
        watch.Update(Copy(0), [Copy(0, 8192, 16384)], failed).ShouldBe(DamageState.NeedsVerify);
    }

    [Fact]
    public void Checksums_that_were_replaced_after_a_crash_need_a_verify_that_starts_after_it()
    {
        VerifyStatus before = new() { Id = "before", State = VerifyState.Completed, Started = time.GetUtcNow().AddDays(-1) };
        VolumeStatus crashed = new() { Checksums = new() { RevisedSince = new() { Seconds = time.GetUtcNow().ToUnixTimeSeconds() } } };
        watch.Update(Copy(), [crashed], before);
        time.Advance(TimeSpan.FromSeconds(5));
        watch.Update(Copy(), [crashed], before).ShouldBe(DamageState.NeedsVerify);
        watch.Update(Copy(), [crashed], before with { Id = "after", Started = time.GetUtcNow() }).ShouldBe(DamageState.None);
    }

    private static VolumeStatus Copy(params long[] damaged) => new()
    {
        Checksums = new()
        {
            DamagedBytes = damaged.Length * 4096,
            Damaged = { damaged.Select(offset => new DiskRange { OffsetBytes = offset, LengthBytes = 4096 }) },
        },
    };
}
