using Colo.Contracts;

namespace Colo.Control;

/// <summary>Detects changes that need a reconcile. Counters are ignored, because they change constantly.</summary>
internal static class ReportDiff
{
    public static bool Differs(VolumeStatus before, VolumeStatus now) =>
        before.Role != now.Role || before.State != now.State || before.Term != now.Term || before.SecondaryState != now.SecondaryState ||
        before.Connected != now.Connected || before.Suspended != now.Suspended || before.Fault != now.Fault
            || !Equals(before.Error, now.Error) ||
        before.CheckpointWanted != now.CheckpointWanted || before.HoldsOlder != now.HoldsOlder
        || before.CannotRepair != now.CannotRepair
            || before.HoldsCheckpoint != now.HoldsCheckpoint ||
        before.Content != now.Content ||
        !Equals(before.Endpoints, now.Endpoints) || before.Generation != now.Generation ||
        before.AttachFailure != now.AttachFailure || before.RecordRevision != now.RecordRevision
            || (before.Resync is null) != (now.Resync is null) ||
        before.SizeBytes != now.SizeBytes || before.Verify?.Id != now.Verify?.Id || before.Verify?.State != now.Verify?.State ||
        (before.Verify?.DifferentBytes > 0) != (now.Verify?.DifferentBytes > 0);

    public static bool Differs(NodeStatus before, NodeStatus now) =>
        before.Instance != now.Instance || before.BootId != now.BootId || before.ReplicationAddress != now.ReplicationAddress ||
        before.GuestAddress != now.GuestAddress || before.Version != now.Version ||
        !before.Pools.Select(p => (p.Name, p.Healthy, p.Message)).SequenceEqual(now.Pools.Select(p => (p.Name, p.Healthy, p.Message)));
}
