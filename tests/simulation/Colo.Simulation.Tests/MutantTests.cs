using Colo.Simulation.Mutants;
using Colo.Testing;

namespace Colo.Simulation.Tests;

/// <summary>A simulator that misses a planted bug would miss a similar bug in the product.</summary>
public sealed class MutantTests(ITestOutputHelper output)
{
    private const int MaxSeeds = 150;

    /// <summary>The seed that last found each bug. It is tried first to save time. If it misses, all seeds are tried.</summary>
    private static readonly Dictionary<string, int> LastFound = new(StringComparer.Ordinal)
    {
        ["absence-fits-any-copy"] = 3_000_047,
        ["absence-forgotten"] = 3_040_000,
        ["absence-not-marked"] = 3_050_000,
        ["absent-copy-starts-the-map"] = 3_050_099,
        ["acknowledged-before-the-arbiter"] = 5,
        ["adopted-holes-are-data"] = 13,
        ["announced-to-any-copy"] = 70,
        ["awaited-copies-rebuilt-as-stale"] = 3_060_507,
        ["bound-peer-skipped"] = 20_000,
        ["buffers-closed-unflushed"] = 40_046,
        ["checksum-extents-not-logged"] = 90_000,
        ["checksum-header-not-durable"] = 90_001,
        ["checksums-not-flushed"] = 90_001,
        ["commit-without-fua"] = 30_008,
        ["consumers-former-connection-not-cut"] = 802,
        ["cut-journal-trusted"] = 151,
        ["damage-not-stored"] = 90_006,
        ["damage-returned"] = 90_002,
        ["dead-guests-late-writes-taken"] = 46,
        ["deferred-writes-forgotten"] = 80_008,
        ["deleted-without-consent"] = 3,
        ["detached-before-the-move"] = 20_000,
        ["doubtful-cache-compared"] = 132,
        ["dropped-target-accepted"] = 10_000,
        ["earlier-snapshot-recorded"] = 80_000,
        ["empty-replica-allowed"] = 27,
        ["ended-guests-request-carried-out"] = 9,
        ["ended-map-trusted"] = 70_000,
        ["equal-grains-not-flushed"] = 50_036,
        ["failed-buffer-flush-ignored"] = 40_040,
        ["failed-flush-not-seen"] = 73,
        ["follower-not-awaited"] = 100_000,
        ["followers-token-not-raised"] = 100_000,
        ["former-connection-not-cut"] = 203,
        ["former-copy-deleted-with-snapshots"] = 80_002,
        ["forward-error-swallowed"] = 7,
        ["further-peer-gets-no-intent"] = 3_050_000,
        ["further-peer-gets-no-sync-point"] = 3_040_000,
        ["further-peer-in-sync-too-early"] = 3_050_000,
        ["further-peer-not-flushed"] = 3_050_000,
        ["generation-kept-after-leaving"] = 3_050_011,
        ["good-copy-not-read"] = 90_001,
        ["group-not-held"] = 80_000,
        ["healing-not-stored"] = 90_001,
        ["hung-disk-not-noticed"] = 34,
        ["incoming-guest-fences"] = 10_000,
        ["incomplete-journal-taken"] = 10,
        ["interrupted-flush-not-seen"] = 121,
        ["journal-emptied"] = 6,
        ["last-change-missed"] = 80_000,
        ["layer-not-flushed"] = 80_000,
        ["leaving-peer-stays-in-sync"] = 3_050_001,
        ["loser-not-saved"] = 123,
        ["lost-checksums-trusted"] = 90_010,
        ["missing-journal-trusted"] = 83,
        ["no-answer-is-yes"] = 9,
        ["old-term-forwards-taken"] = 15,
        ["older-copy-serves"] = 127,
        ["only-one-copy-made-stale"] = 3_050_000,
        ["partial-write-hides-damage"] = 90_001,
        ["partly-written-damage-stays"] = 90_054,
        ["peers-life-ignored"] = 3,
        ["peers-map-ignored"] = 83,
        ["peers-sync-point-ignored"] = 78,
        ["primary-removes-a-copy"] = 3_050_001,
        ["recent-extents-ignored"] = 46,
        ["record-not-watched"] = 8,
        ["rejoin-not-recorded"] = 61,
        ["remaining-peer-not-probed"] = 3_050_011,
        ["remote-guest-not-fenced"] = 903,
        ["remount-not-seen"] = 91,
        ["resync-skips-damage"] = 90_001,
        ["resync-spoils-good-copy"] = 90_002,
        ["resync-stops-at-damage"] = 90_001,
        ["revert-completed-early"] = 80_000,
        ["revision-ignored"] = 88,
        ["revoked-token-accepted"] = 802,
        ["rewritten-extent-cleared"] = 121,
        ["rollback-not-recorded"] = 9,
        ["secondary-flush-skipped"] = 13,
        ["secondary-switches-late"] = 80_001,
        ["secondarys-damage-returned"] = 90_001,
        ["secondarys-data-taken-for-a-hole"] = 5_006,
        ["settled-too-early"] = 6,
        ["slow-disk-taken-for-failed"] = 21,
        ["smaller-copy-serves"] = 11,
        ["stale-promoted"] = 2,
        ["survivors-taken-as-equal"] = 3_040_008,
        ["swapped-early"] = 20_000,
        ["sync-point-not-sent"] = 40,
        ["sync-points-while-leaving"] = 3_050_011,
        ["takeover-adds-a-copy-in-sync"] = 3_050_026,
        ["torn-map-trusted"] = 753,
        ["trigger-does-nothing"] = 100_000,
        ["two-of-three"] = 3_050_000,
        ["unannounced-resync-forgotten"] = 45,
        ["unknown-taken-for-known"] = 94,
        ["verify-repairs-nothing"] = 123,
        ["verify-skips-local-flush"] = 73,
        ["widening-not-logged"] = 263,
        ["write-not-journaled"] = 24,
        ["writes-not-paced"] = 115,
    };

    private static readonly Lazy<Task<ToolResult>> Search = new(() => Simulator.RunAsync(
        "--find", string.Join(',', Planted.All.Keys.Select(m => $"{m}={LastFound.GetValueOrDefault(m, 1)}")), "--seeds", $"{MaxSeeds}"));

    public static TheoryData<string> All => [.. Planted.All.Keys];

    [Theory, MemberData(nameof(All)), Trait("Run", "faults")]
    public async Task The_planted_bug_is_found(string mutant)
    {
        ToolResult result = await Search.Value;
        result.ExitCode.ShouldBeInRange(0, 1, result.Error);
        string line = result.Output.Split('\n').Single(l => l.StartsWith($"{mutant}: ", StringComparison.Ordinal));
        output.WriteLine(line);
        line.ShouldStartWith($"{mutant}: found by seed ");
    }
}
