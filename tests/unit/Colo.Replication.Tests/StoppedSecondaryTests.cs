using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication.Tests.Kit;
using Colo.Testing;
using static Colo.Replication.Tests.Kit.Pair;

namespace Colo.Replication.Tests;

/// <summary>The secondary's agent stops in order, and no request follows.</summary>
public sealed class StoppedSecondaryTests
{
    [Theory]
    [InlineData(false, SecondaryState.InSync)]
    [InlineData(true, SecondaryState.Stale)]
    public async Task It_stays_in_sync_only_if_its_checkpoint_has_every_write(bool writesLater, SecondaryState expected)
    {
        await using Pair pair = await RunningAsync();
        pair.Primary.RecoversCheckpoint = true;
        (await pair.Primary.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.Ok);
        await pair.Primary.CheckpointAsync(One);
        (await (writesLater ? pair.Primary.WriteAsync(0, new byte[4096]) : pair.Primary.FlushAsync())).ShouldBe(BlockStatus.Ok);

        (await StopSecondaryAsync(pair)).ShouldBe(expected);
    }

    [Theory]
    [InlineData(false, SecondaryState.Stale)]
    [InlineData(true, SecondaryState.InSync)]
    public async Task An_idle_guest_ends_the_deferral_unless_the_arbiter_is_on_its_machine(bool isLocal, SecondaryState expected)
    {
        await using Pair pair = await RunningAsync(prepare: p => p.IsOnOneMachine = isLocal);
        pair.Primary.IsInUse = () => true;

        (await StopSecondaryAsync(pair)).ShouldBe(expected);
    }

    [Fact]
    public async Task A_guest_that_connects_ends_the_deferral_and_needs_no_arbiter_afterwards()
    {
        await using Pair pair = await RunningAsync();
        (await StopSecondaryAsync(pair)).ShouldBe(SecondaryState.InSync);

        await using IClientDevice guest = pair.Primary.OpenClient();
        await Eventually.TrueAsync(() => pair.Primary.ServeState == ServeState.Degraded, "the primary serves alone");
        pair.Arbiter.Gate = () => Task.FromException(new IOException("the API server is down"));

        (await guest.WriteAsync(0, new byte[4096])).ShouldBe(BlockStatus.Ok);
    }

    /// <summary>A primary asks whether it is in use just before it waits.</summary>
    private static async Task<SecondaryState> StopSecondaryAsync(Pair pair)
    {
        int checks = 0;
        Func<bool> isInUse = pair.Primary.IsInUse;
        pair.Primary.IsInUse = () => Interlocked.Increment(ref checks) > 0 && isInUse();
        pair.Link.HasPeerStopped = true;
        pair.Link.Break("the server was stopped");
        await pair.PassTimeUntil(
            () => pair.Primary.ServeState == ServeState.Degraded || Volatile.Read(ref checks) > 1, "the primary degrades or keeps waiting");
        return pair.Arbiter.Record.SecondaryState;
    }
}
