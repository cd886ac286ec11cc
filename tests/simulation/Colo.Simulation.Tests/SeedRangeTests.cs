using Colo.Testing;

namespace Colo.Simulation.Tests;

/// <summary>Runs the first seeds of each range that has its own users or its own schedule.</summary>
public sealed class SeedRangeTests
{
    [Theory]
    [InlineData(World.Profile.FirstPodSeed)]
    [InlineData(World.Profile.FirstFollowingSeed)]
    [InlineData(World.Profile.FirstMoveSeed)]
    [InlineData(World.Profile.FirstLockstepSeed)]
    [InlineData(World.Profile.FirstMigrationSeed)]
    [InlineData(World.Profile.FirstSparseSeed)]
    [InlineData(World.Profile.FirstCommitSeed)]
    [InlineData(World.Profile.FirstCopyChangeSeed)]
    [InlineData(World.Profile.FirstSnapshotSeed)]
    [InlineData(World.Profile.FirstChecksumSeed + 1)]
    public async Task The_first_seed_of_a_range_keeps_every_promise(int first) =>
        (await Simulator.RunAsync("--first", $"{first}", "--seeds", "1")).EnsureSuccess();

    [Theory]
    [InlineData(0)]
    [InlineData(World.Profile.FirstPodSeed)]
    [InlineData(World.Profile.FirstMoveSeed)]
    [InlineData(World.Profile.FirstOutageSeed - World.Profile.FirstThreeCopySeed)]
    [InlineData(World.Profile.FirstSingleLossSeed)]
    [InlineData(World.Profile.FirstCopyChangeSeed)]
    [InlineData(World.Profile.FirstSnapshotSeed)]
    public async Task The_first_seed_of_a_range_keeps_every_promise_with_three_copies(int first) =>
        (await Simulator.RunAsync("--seed", $"{World.Profile.FirstThreeCopySeed + first}", "--coverage"))
            .EnsureSuccess().ShouldContain(Faults.PeerSteps.InSync);

    [Theory, Trait("Run", "faults")]
    [InlineData(World.Profile.FirstPodSeed, "case:a consumer is replaced while it runs")]
    [InlineData(World.Profile.FirstFollowingSeed, "case:a request of FollowingGuests waits for a promotion")]
    [InlineData(World.Profile.FirstFreezingSeed + 10, "case:a replaced guest wakes with requests in flight")]
    [InlineData(World.Profile.FirstMigrationSeed, "case:a migration is cancelled")]
    [InlineData(World.Profile.FirstMoveSeed, Faults.Evacuations.Swapped)]
    [InlineData(World.Profile.FirstSnapshotSeed, "check:27 reverted")]
    [InlineData(World.Profile.FirstLockstepSeed, "case:a VM takes over across a restart of its agent")]
    public async Task More_seeds_with_fronts_keep_every_promise(int first, string exercised) =>
        (await Simulator.RunAsync("--first", $"{first}", "--seeds", "20", "--coverage")).EnsureSuccess().ShouldContain(exercised);

    [Fact, Trait("Run", "faults"), Trait("Sample", "ci")]
    public async Task The_first_seeds_in_which_one_disk_loses_its_cache_lose_no_write() =>
        (await Simulator.RunAsync("--first", $"{World.Profile.FirstSingleLossSeed}", "--seeds", "100")).EnsureSuccess();

    [Fact, Trait("Run", "faults")]
    public async Task No_acknowledged_write_is_lost_if_only_one_disk_loses_its_cache()
    {
        string coverage =
            (await Simulator.RunAsync("--first", $"{World.Profile.FirstSingleLossSeed}", "--seeds", "300", "--coverage")).EnsureSuccess();

        Faults.SingleLoss.OwnKinds.Except(Faults.SingleLoss.LongKinds).ShouldAllBe(kind => coverage.Contains($"fault:{kind}\n"));
    }

    [Fact, Trait("Run", "faults")]
    public async Task No_acknowledged_write_is_lost_if_the_complete_copy_is_unusable_for_minutes()
    {
        ToolResult result = await Simulator.RunAsync("--first", $"{Faults.SingleLoss.FirstUnusableSeed}", "--seeds", "120", "--coverage");
        string coverage = result.EnsureSuccess();

        Faults.SingleLoss.LongKinds.ShouldAllBe(kind => coverage.Contains($"fault:{kind}\n"));
    }

    [Fact, Trait("Run", "faults")]
    public async Task A_commit_whose_flush_is_skipped_survives_a_power_loss()
    {
        string coverage =
            (await Simulator.RunAsync("--first", $"{World.Profile.FirstCommitSeed}", "--seeds", "40", "--coverage")).EnsureSuccess();

        coverage.ShouldContain("case:a commit needs no flush");
        coverage.ShouldContain($"fault:{Faults.FaultKind.PowerLostOnBoth}");
    }

    [Fact, Trait("Run", "faults")]
    public async Task No_write_is_lost_while_the_number_of_copies_changes()
    {
        string coverage =
            (await Simulator.RunAsync("--first", $"{World.Profile.FirstCopyChangeSeed}", "--seeds", "60", "--coverage")).EnsureSuccess();

        Faults.CopyChanges.OwnKinds.ShouldAllBe(kind => coverage.Contains($"fault:{kind}\n"));
        coverage.ShouldContain("check:20 single copy");
    }

    [Fact, Trait("Run", "faults")]
    public async Task Silent_damage_is_never_returned_and_never_wins()
    {
        string coverage =
            (await Simulator.RunAsync("--first", $"{World.Profile.FirstChecksumSeed}", "--seeds", "40", "--coverage")).EnsureSuccess();
        Faults.DamageFaults.OwnKinds.ShouldAllBe(kind => coverage.Contains($"fault:{kind}\n"));
        coverage.ShouldContain("damage:a single copy");
        coverage.ShouldContain("damage:a primary in a resync");
        coverage.ShouldContain("case:a resync carries damage");
        coverage.ShouldContain("case:a snapshot has a damaged block");
        coverage.ShouldContain("case:a flush of the checksums fails");
    }

    /// <summary>Each of these seeds has found a bug.</summary>
    [Theory, Trait("Run", "faults"), Trait("Sample", "ci")]
    [InlineData(13)]
    [InlineData(35)]
    [InlineData(115)]
    [InlineData(352)]
    [InlineData(464)]
    [InlineData(839)]
    [InlineData(5156)]
    [InlineData(5179)]
    [InlineData(50522)]
    [InlineData(50672)]
    [InlineData(51034)]
    [InlineData(51229)]
    [InlineData(51894)]
    [InlineData(52322)]
    [InlineData(60152)]
    [InlineData(70079)]
    [InlineData(70230)]
    [InlineData(80070)]
    [InlineData(80078)]
    [InlineData(80183)]
    [InlineData(80761)]
    [InlineData(80818)]
    [InlineData(90294)]
    [InlineData(90391)]
    [InlineData(90394)]
    [InlineData(90994)]
    [InlineData(3_000_085)]
    [InlineData(3_000_181)]
    [InlineData(3_000_186)]
    [InlineData(3_000_295)]
    [InlineData(3_000_305)]
    [InlineData(3_000_430)]
    [InlineData(3_000_587)]
    [InlineData(3_020_009)]
    [InlineData(3_020_420)]
    [InlineData(3_030_097)]
    [InlineData(3_030_210)]
    [InlineData(3_030_248)]
    [InlineData(3_040_155)]
    [InlineData(3_050_004)]
    [InlineData(3_050_824)]
    [InlineData(3_060_019)]
    [InlineData(3_060_239)]
    [InlineData(3_060_507)]
    [InlineData(3_090_247)]
    [InlineData(3_090_655)]
    [InlineData(3_090_984)]
    public async Task A_rare_order_of_faults_loses_no_write(int seed) => (await Simulator.RunAsync("--seed", $"{seed}")).EnsureSuccess();

    /// <summary>The checks must allow exactly what the product cannot avoid in these seeds.</summary>
    [Theory, Trait("Run", "faults")]
    [InlineData(30236, "check:2 acknowledged before it had read the record")]
    [InlineData(30382, "case:the primary of an edited record is opened")]
    [InlineData(30403, "case:ForcedOverOldRecord")]
    [InlineData(1_147_130_435, "case:failover during failover")]
    public async Task A_restored_or_edited_record_that_promotes_an_older_copy_ends_protected(int seed, string exercised)
    {
        string coverage = (await Simulator.RunAsync("--seed", $"{seed}", "--coverage")).EnsureSuccess();

        coverage.ShouldContain(exercised);
        coverage.ShouldContain("end:protected");
    }

    [Fact, Trait("Run", "faults")]
    public async Task A_checkpoint_is_never_served_from_buffers_that_have_lost_writes()
    {
        string coverage =
            (await Simulator.RunAsync("--first", $"{World.Profile.FirstBufferLossSeed}", "--seeds", "100", "--coverage")).EnsureSuccess();

        Faults.BufferLoss.OwnKinds.ShouldAllBe(kind => coverage.Contains($"fault:{kind}\n"));
        coverage.ShouldContain("event:Promoted LastCheckpoint");
        coverage.ShouldContain("end:last checkpoint given up");
    }
}
