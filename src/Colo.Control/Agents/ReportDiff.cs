using Colo.Contracts;

namespace Colo.Control;

/// <summary>Detects changes that need a reconcile. Counters are ignored, because they change constantly.</summary>
internal static class ReportDiff
{
    public static bool Differs(VolumeStatus before, VolumeStatus now) =>
        before.Role != now.Role || before.State != now.State || before.Term != now.Term || before.SecondaryState != now.SecondaryState
        || before.Connected != now.Connected || before.Suspended != now.Suspended || before.Fault != now.Fault
        || !Equals(before.Error, now.Error) || before.CannotRepair != now.CannotRepair || before.AttachFailure != now.AttachFailure
        || before.CheckpointWanted != now.CheckpointWanted || before.HoldsCheckpoint != now.HoldsCheckpoint
        || before.HoldsOlder != now.HoldsOlder || before.Content != now.Content || before.Generation != now.Generation
        || !Equals(before.Endpoints, now.Endpoints) || before.RecordRevision != now.RecordRevision || before.SizeBytes != now.SizeBytes
        || before.SettingsHash != now.SettingsHash || (before.Resync is null) != (now.Resync is null)
        || before.Opening != now.Opening || before.Verify?.Id != now.Verify?.Id || before.Verify?.State != now.Verify?.State
        || before.DroppedOlder != now.DroppedOlder || before.FillState != now.FillState || before.Fill?.Step != now.Fill?.Step
        || (before.Verify?.DifferentBytes > 0) != (now.Verify?.DifferentBytes > 0) || before.FollowerToken != now.FollowerToken
        || before.PrimarySilent != now.PrimarySilent || before.RecoversWrites != now.RecoversWrites
        || before.GaveUpWrites != now.GaveUpWrites;

    public static bool Differs(NodeStatus before, NodeStatus now) =>
        before.Instance != now.Instance || before.BootId != now.BootId || before.ReplicationAddress != now.ReplicationAddress ||
        before.GuestAddress != now.GuestAddress || before.Version != now.Version ||
        !before.Pools.Select(p => (p.Name, p.Healthy, p.Message)).SequenceEqual(now.Pools.Select(p => (p.Name, p.Healthy, p.Message)));
}
