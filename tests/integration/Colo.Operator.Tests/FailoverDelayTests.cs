using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Hosting;
using Colo.Operator.Volumes;
using Colo.Testing;

namespace Colo.Operator.Tests;

/// <summary>The waits around a failover.</summary>
public sealed class FailoverDelayTests
{
    [Theory]
    [InlineData(VolumeState.PrimarySuspect, 3, 2.5, true)]
    [InlineData(VolumeState.SecondaryLost, 3, 3.5, true)]
    [InlineData(VolumeState.PrimarySuspect, 3, 0.1, false)]
    [InlineData(VolumeState.PrimarySuspect, 3, 5, false)]
    [InlineData(VolumeState.PrimarySuspect, 60, 2.5, false)]
    [InlineData(VolumeState.PrimarySuspect, 1, 0.9, false)]
    [InlineData(VolumeState.PrimaryLost, 3, 3.5, false)]
    public void The_status_of_a_silent_copy_waits_only_around_the_heartbeat_timeout(
        VolumeState state, int timeoutSeconds, double silentSeconds, bool waits)
    {
        Duration timeout = new(TimeSpan.FromSeconds(timeoutSeconds));
        ReplicatedVolumeSpec spec = new() { Size = new(1 << 20), Failover = new() { HeartbeatTimeout = timeout } };
        VolumeRecord record = new("uid", 1, "a", "b", SecondaryState.InSync, 1);
        ObservedReplica silent = new(state == VolumeState.SecondaryLost ? "b" : "a", TimeSpan.FromSeconds(silentSeconds));

        VolumeAdmission.AwaitsRecordChange(new(state, [], "", TimeSpan.Zero), new("uid", spec, record, [silent], VolumeIntent.None))
            .ShouldBe(waits);
    }

    [Theory]
    [InlineData(3)]
    [InlineData(60)]
    public async Task The_status_stops_waiting_for_a_record_that_stays_unreachable(int secondsBetweenAttempts)
    {
        using k8s.Kubernetes nowhere = new(new() { Host = $"http://127.0.0.1:{LoopbackPort.FindFree()}" });
        ManualClock time = new();
        ReconcileRecordStore record = new(new VolumeRecordObject(nowhere, "ns", "v", "uid"), time);
        await Should.ThrowAsync<RecordUnreachableException>(record.ReadAsync(default));
        record.AwaitsRetry.ShouldBeTrue();

        while (time.Seconds < 15)
        {
            time.Seconds += secondsBetweenAttempts;
            await Should.ThrowAsync<RecordUnreachableException>(record.ReadAsync(default));
        }

        record.AwaitsRetry.ShouldBeFalse();
    }

    /// <param name="secondsAnswering">For each agent. Zero: it is silent.</param>
    [Theory]
    [InlineData(new[] { 60, 60, 0 }, false)]
    [InlineData(new[] { 60, 0 }, false)]
    [InlineData(new[] { 60, 0, 0 }, true)]
    [InlineData(new[] { 60, 1, 0 }, true)]
    [InlineData(new[] { 1, 1, 1 }, false)]
    public void A_leader_waits_for_a_silent_agent_only_if_it_was_cut_off_from_most(int[] secondsAnswering, bool waits) =>
        LeaderElection.IsReconnecting(
            [.. secondsAnswering.Select(s => new AgentNode("n", null, s > 0, default, null, null, []) { AnswersFor = new(0, 0, s) })])
            .ShouldBe(waits);

    private sealed class ManualClock : TimeProvider
    {
        public long Seconds { get; set; }

        public override long GetTimestamp() => Seconds * TimestampFrequency;
    }
}
