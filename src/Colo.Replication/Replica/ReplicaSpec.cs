using System.Text.Json.Serialization;
using Colo.Contracts;
using Wire = Google.Protobuf.WellKnownTypes;

namespace Colo.Replication;

/// <summary>The validated arguments of Prepare, stored in the state file. A promotion also changes the role and the term.</summary>
public sealed record ReplicaSpec(
    string Uid,
    long Term,
    Role Role,
    string Name,
    string Namespace,
    long SizeBytes,
    string Pool,
    ReplicaBuffer Buffer,
    RecoveryPoint RecoveryPoint,
    PeerSpec? Peer,
    string ArbiterDirectory,
    long ResyncBytesPerSecond,
    string PlainExportName,
    bool GuestTcp,
    [property: JsonPropertyName("receivedSettings")] ReplicaSettings Settings,
    bool ArbiterKubernetes = false,
    bool WithoutCheckpoints = false,
    bool ReadOnlyVmDisk = false)
{
    /// <summary>
    /// An automatic failover returns to the last checkpoint. After a promotion, <see cref="RecoveryPoint"/> is that of the call, so the
    /// settings come first.
    /// </summary>
    [JsonIgnore]
    public bool RecoversCheckpoint => Settings.Mode is { } mode
        ? mode != VolumeMode.HighAvailability || Settings.Failover.RecoveryPoint == RecoveryPoint.LastCheckpoint
        : RecoveryPoint == RecoveryPoint.LastCheckpoint;

    /// <summary>The settings for the next buffer. <see cref="Buffer"/> describes the one in use.</summary>
    [JsonIgnore]
    public ReplicaBuffer WantedBuffer => new(Settings.Buffer.Medium, Settings.Buffer.SizeLimit.Bytes, Settings.Buffer.OnFull);

    /// <inheritdoc cref="FastFailover.TimeoutOf(FailoverSpec, RecoveryPoint)"/>
    [JsonIgnore]
    public TimeSpan? FastTimeout => FastFailover.TimeoutOf(Settings.Failover, RecoveryPoint);

    /// <summary>The disk alone holds what the primary of this term has sent. The map is empty, and the buffers are optional.</summary>
    internal bool IsCompleteSecondary(LineageRecord lineage) =>
        Role == Role.Secondary && lineage.Term == Term && lineage is { Current.IsNone: false, Base.IsNone: true, Target.IsNone: true };

    public void Fill(VolumeStatus status)
    {
        status.FastTimeout = FastTimeout is { } timeout ? Wire.Duration.FromTimeSpan(timeout) : null;
        status.Name = Name;
        status.Namespace = Namespace;
        status.Role = Role;
        status.Term = Term;
        status.SizeBytes = SizeBytes;
        status.BufferLimitBytes = Buffer.LimitBytes;
        status.SettingsHash = Settings.Hash;
        status.RecoveryPoint = RecoveryPoint;
        status.Peer = Peer?.ToProto();
    }
}

public sealed record ReplicaBuffer(BufferMedium Medium, long LimitBytes, BufferFullPolicy OnFull);

/// <param name="Node">The node's name in the record. Empty if the peer is not an agent.</param>
/// <param name="ReplicationAddress">host:port or unix:/path.</param>
/// <param name="ExportName">Empty: uid@term.</param>
/// <param name="QmpAddress">Empty: the peer is an agent.</param>
public sealed record PeerSpec(string Node, string ReplicationAddress, string ExportName, string QmpAddress)
{
    internal Peer ToProto() =>
        new() { Node = Node, ReplicationAddress = ReplicationAddress, ExportName = ExportName, QmpAddress = QmpAddress };
}
