using Colo.Contracts;

namespace Colo.Control;

/// <summary>Updates addresses and settings if a plan has no other action.</summary>
internal static class Maintenance
{
    public static VolumeAction? Due(ReplicatedVolumeSpec spec, VolumeRecord record, VolumeDiagnosis diagnosis, bool isInSync)
    {
        (ObservedReplica primary, ObservedReplica? secondary) = (diagnosis.Primary, diagnosis.Secondary);
        return UsesOldAddress(record, primary, secondary) ? new VolumeAction.UpdatePeer(primary.Node, record.Term, record.Secondary)
            : LacksId(record, primary) ? new VolumeAction.ReplaceRecord(record, record with { Initialized = true }, "adding a record ID")
            : diagnosis.SpecFault is null && HasOutdatedSettings(spec, record, primary)
                ? new VolumeAction.ApplySettings(primary.Node, record.Term)
            : isInSync && HasOutdatedSettings(spec, secondary!)
                ? new VolumeAction.PrepareSecondary(record.Secondary, record.Term, primary.Node, MustExist: true)
            : null;
    }

    /// <summary>A restarted primary reconnects by itself. It may need the secondary to recover writes.</summary>
    private static bool UsesOldAddress(VolumeRecord record, ObservedReplica primary, ObservedReplica? secondary)
    {
        bool reconnects = primary.LeadsInSync(record) && primary is { Suspended: true, IsAvailable: true, ReplicationAddress.Length: > 0 };
        return reconnects && secondary is { Role: Role.Secondary, ReplicationAddress.Length: > 0 }
            && primary.ReplicationAddress != secondary.ReplicationAddress
            && (primary.PeerNode == secondary.Node || primary.PeerOf(secondary.Node) is not { Connected: true });
    }

    /// <summary>An outdated agent rejects settings with three copies.</summary>
    public static ReplicaSettings SettingsFor(ReplicatedVolumeSpec spec, bool isAgentOutdated) =>
        ReplicaSettings.Of(isAgentOutdated && spec.Replicas > 2 ? spec with { Replicas = 2 } : spec);

    public static bool HasOutdatedSettings(ReplicatedVolumeSpec spec, ObservedReplica secondary) =>
        secondary.SettingsHash is { } hash && hash != SettingsFor(spec, secondary.IsAgentOutdated).Hash;

    /// <summary>The first release stored records without an ID. Its primary serves, so a guest may have written.</summary>
    private static bool LacksId(VolumeRecord record, ObservedReplica primary) =>
        record.Revision > 0 && (record.RecordId.Length == 0 || !record.Initialized) && primary.IsPrimaryOf(record.Term) && primary.Serves;

    /// <summary>The stored settings are not changed while a promoted primary commits its buffer.</summary>
    public static bool HasOutdatedSettings(ReplicatedVolumeSpec spec, VolumeRecord record, ObservedReplica primary)
    {
        bool isSettled = primary.State is ReplicaState.Prepared or ReplicaState.Syncing or ReplicaState.Running or ReplicaState.Degraded;
        return primary.IsPrimaryOf(record.Term) && primary.IsAvailable && isSettled && primary.SettingsHash is { } hash
            && (hash != SettingsFor(spec, primary.IsAgentOutdated).Hash
                || primary.KeepsCheckpoint == (spec.EffectiveCheckpointInterval is null));
    }
}
