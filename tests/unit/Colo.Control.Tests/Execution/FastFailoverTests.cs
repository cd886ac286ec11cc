using Colo.Contracts;
using Colo.Testing;
using Microsoft.Extensions.Logging.Abstractions;
using static Colo.Control.Tests.Execution.CabledPair;

namespace Colo.Control.Tests.Execution;

/// <summary>The ordinary timers are longer than a test may wait, so only the short timeout can end each wait.</summary>
public sealed class FastFailoverTests
{
    private static readonly FailoverSpec Fast = new() { HeartbeatTimeout = Duration.FromSeconds(1) };

    [Fact(NeedsRoot = true)]
    public async Task A_short_timeout_drops_a_secondary_whose_machine_is_silent_but_not_one_whose_agent_is_slow()
    {
        await using CabledPair pair = await StartAsync(isIpv6: false, "--peer-timeout", "10m");
        VolumeFixture volume = pair.Volume;
        await ShortenAsync(volume);

        // The secondary's kernel acknowledges heartbeats for longer than the timeout.
        await volume[B].SignalAsync("STOP");
        await Eventually.TrueAsync(
            async () => int.Parse(await pair.RunAsync(B, "ss -Htn sport 9541 | awk '{ n += $2 } END { print n + 0 }'")) >= 24 * 32,
            "24 heartbeats wait for the agent");
        volume.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
        await volume[B].SignalAsync("CONT");

        await pair.CutAsync(B, "eth0");
        await Guest.WriteAsync(volume.GuestUri(), 0x42);

        volume.Record.SecondaryState.ShouldBe(SecondaryState.Stale);
        await pair.CutAsync(B, "eth0", isCut: false);
        await pair.UntilProtectedAsync();
    }

    [Fact]
    public async Task A_frozen_agent_is_silent_only_for_its_volumes_with_a_short_timeout()
    {
        await using VolumeFixture volume = await VolumeFixture.StartAsync(arguments: ["--peer-timeout", "10m"]);
        await volume.UntilAsync(outcome => outcome.Status.Phase == VolumePhase.Protected, "it is Protected");
        await ShortenAsync(volume);
        AgentUnderTest frozen = volume[volume.Record.Primary];
        await using AgentWatcher watcher = new(new() { IdleTimeout = TimeSpan.FromHours(1) }, TimeProvider.System, NullLogger.Instance);
        watcher.Set(frozen.Node, frozen.GrpcAddress);
        await Eventually.TrueAsync(() => watcher.Describe(frozen.Node).AnswersFor > 2 * Fast.HeartbeatTimeout.Value, "its stream is open");

        await frozen.SignalAsync("STOP");
        await Eventually.TrueAsync(async () => !await AnswersForAsync(VolumeFixture.Uid), "it is silent for the volume");
        (await AnswersForAsync("another")).ShouldBeTrue();

        await frozen.SignalAsync("CONT");
        await Eventually.TrueAsync(() => AnswersForAsync(VolumeFixture.Uid), "it answers again");

        async Task<bool> AnswersForAsync(string uid) => (await watcher.LookAsync(uid, [frozen.Node], CancellationToken.None))[0].Answers;
    }

    [Theory]
    [InlineData(500, RecoveryPoint.LatestWrite, 500)]
    [InlineData(1, RecoveryPoint.LatestWrite, 500)]
    [InlineData(3000, RecoveryPoint.LatestWrite, null)]
    [InlineData(500, RecoveryPoint.LastCheckpoint, null)]
    public void Only_a_failover_that_keeps_all_writes_gets_short_timers(int milliseconds, RecoveryPoint point, int? expected) =>
        ((int?)FastFailover.TimeoutOf(new() { HeartbeatTimeout = new(TimeSpan.FromMilliseconds(milliseconds)) }, point)?.TotalMilliseconds)
            .ShouldBe(expected);

    /// <summary>The policy Manual keeps a busy machine from changing the roles.</summary>
    private static Task<VolumeOutcome> ShortenAsync(VolumeFixture volume)
    {
        volume.Volume = volume.Volume with { Spec = volume.Volume.Spec with { Failover = Fast with { Policy = FailoverMode.Manual } } };
        return volume.UntilAsync(
            outcome => outcome.Status.Phase == VolumePhase.Protected
                && volume.Watcher.Nodes.All(node => volume.Watcher.LastReport(node, VolumeFixture.Uid) is { FastTimeout: not null }),
            "both agents have the timeout");
    }
}
