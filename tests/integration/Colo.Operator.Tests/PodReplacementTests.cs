using Colo.Contracts;
using Colo.Control;
using Colo.Operator.DeadMounts;

namespace Colo.Operator.Tests;

/// <summary>The rules that prevent a loop of deletions. Colo.CsiNode.Tests runs the replacement with real devices.</summary>
public sealed class PodReplacementTests
{
    private static readonly ClaimUser Pod = new("uid", new(), Claim: null, HasController: true, IsEnding: false);

    [Theory]
    [InlineData(0, 1000, "True", "PoolFull")]
    [InlineData(0, 1000, "False", "PoolFull")]
    [InlineData(49, 1000, "True", "PoolFull")]
    [InlineData(50, 1000, "True", null)]
    [InlineData(1024, 1_000_000, "True", null)]
    [InlineData(500, 1000, "False", "VolumeNotReady")]
    public void A_pod_stays_while_its_successor_would_fail_too(long freeMib, long totalMib, string ready, string? reason)
    {
        ReplicatedVolume volume = new()
        {
            Metadata = new() { Name = "db", Uid = "db" },
            Spec = new() { Size = new(16 << 20) },
            Status = new() { Conditions = [new() { Type = ConditionType.Ready, Status = ready, Reason = "Any" }] },
        };
        PoolStatus pool = new() { Name = "default", Healthy = true, FreeBytes = freeMib << 20, TotalBytes = totalMib << 20 };
        AgentNode primary = new("a", null, Answers: true, TimeSpan.Zero, null, new() { Pools = { pool } }, []);

        ReasonWith(primary).ShouldBe(reason);
        ReasonWith(primary with { Answers = false }).ShouldBe("VolumeNotReady");
        pool.LacksSnapshotRoom = true;
        ReasonWith(primary with { Volumes = [new() { Uid = "other", Snapshots = 1 }] }).ShouldBe(reason);
        ReasonWith(primary with { Volumes = [new() { Uid = "db", Snapshots = 1 }] }).ShouldBe("PoolFull");

        string? ReasonWith(AgentNode node) =>
            ReplacementRules.OfPod(Pod, ReplacementRules.OfVolume(volume, node), mayDelete: true, isBackingOff: false)?.Reason;
    }

    [Fact]
    public void The_pause_between_replacements_doubles_and_starts_again_after_a_quiet_hour()
    {
        ManualClock clock = new();
        ReplacementBackOff backOff = new(clock);
        MountPlace place = new("a", "uid");

        Enumerable.Range(0, 8).Select(_ => SecondsToNextReplacement()).ToArray().ShouldBe([30, 60, 120, 240, 480, 960, 1800, 1800]);
        clock.Seconds += 3600;
        SecondsToNextReplacement().ShouldBe(30);

        long SecondsToNextReplacement()
        {
            long start = clock.Seconds;
            backOff.NoteReplacement(place);
            while (ReplacementRules.OfPod(Pod, ofVolume: null, mayDelete: true, backOff.Holds(place)) is not null)
            {
                clock.Seconds++;
            }

            return clock.Seconds - start;
        }
    }

    private sealed class ManualClock : TimeProvider
    {
        public long Seconds { get; set; }

        public override long TimestampFrequency => 1;

        public override long GetTimestamp() => Seconds;
    }
}
