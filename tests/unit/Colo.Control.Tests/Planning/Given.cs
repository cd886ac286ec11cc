using Colo.Contracts;

namespace Colo.Control.Tests.Planning;

/// <summary>Builders for planner inputs.</summary>
internal static class Given
{
    public const string Uid = "0b6ee35e-2bd6-4cb6-a9e5-000000000001";
    public static readonly TimeSpan Heartbeat = TimeSpan.FromSeconds(3);

    public static ReplicatedVolumeSpec Spec(FailoverMode policy = FailoverMode.Automatic) => new()
    {
        Size = ByteQuantity.FromGibibytes(1),
        Checkpoint = new CheckpointSpec { Interval = Duration.FromSeconds(30) },
        Failover = new FailoverSpec { Policy = policy, HeartbeatTimeout = new Duration(Heartbeat) },
    };

    public static VolumeRecord Record(SecondaryState state = SecondaryState.InSync, long term = 7) =>
        new(Uid, term, "node-a", "node-b", state);

    public static ObservedReplica Primary(long term = 7, ReplicaState stage = ReplicaState.Running) =>
        new("node-a", TimeSpan.Zero) { Role = Role.Primary, State = stage, Term = term, Connected = true };

    public static ObservedReplica Secondary(long term = 7, ReplicaState stage = ReplicaState.Running) =>
        new("node-b", TimeSpan.Zero) { Role = Role.Secondary, State = stage, Term = term, Connected = true };

    public static ObservedReplica Third(long term = 7, ReplicaState stage = ReplicaState.Running) =>
        Secondary(term, stage) with { Node = "node-c" };

    /// <summary>The primary with these complete peers. The first one is its partner.</summary>
    public static ObservedReplica PrimaryOf(params string[] peers) => Primary() with
    {
        PeerNode = peers[0],
        Peers = [.. peers.Select(node => new PeerReport { Node = node, Connected = true, Complete = true })],
    };

    public static ObservedReplica Silent(string node, double seconds) => new(node, TimeSpan.FromSeconds(seconds));

    public static ObservedReplica Empty(string node) => new(node, TimeSpan.Zero);

    public static VolumeInput Input(
        VolumeRecord? record, ObservedReplica a, ObservedReplica b, ReplicatedVolumeSpec? spec = null, VolumeIntent? intent = null) =>
        new(Uid, spec ?? Spec(), record, [a, b], intent ?? VolumeIntent.None);

    public static VolumePlan CheckedPlan(VolumeInput input)
    {
        VolumePlan plan = VolumePlanner.Plan(input);
        ActionRules.Check(input, plan);
        return plan;
    }

    public static VolumePlan Plan(
        VolumeRecord? record, ObservedReplica a, ObservedReplica b, ReplicatedVolumeSpec? spec = null, VolumeIntent? intent = null) =>
        VolumePlanner.Plan(Input(record, a, b, spec, intent));
}
