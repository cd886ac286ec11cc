using System.Text.Json.Serialization;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The content of replica.state. The property names are part of the file format. The agent converts former ones.</summary>
public sealed record StoredReplica
{
    /// <summary>Raise this if the previous release could misread the file. An agent rejects a version above its own.</summary>
    public const int CurrentVersion = 3;

    /// <summary>
    /// A replica has version 3 only while its volume wants three copies. An older agent would serve while the record calls a copy InSync
    /// that it knows nothing of.
    /// </summary>
    public const int TwoCopiesVersion = 2;

    public required int Version { get; init; }

    public required ReplicaSpec Spec { get; init; }

    /// <summary>Never decreases. Calls and connections with a lower term are rejected.</summary>
    public required long HighestTerm { get; init; }

    /// <summary>
    /// The last term in which a user forced a failover to this copy and accepted data loss, or 0. It is stored before the record changes,
    /// so that it survives any crash.
    /// </summary>
    public long ForcedTerm { get; init; }

    /// <summary>The term of the last check before a failover, if that failover goes to the last checkpoint. Otherwise 0.</summary>
    public long CheckpointFailoverTerm { get; init; }

    /// <summary>ID of the record that this replica belongs to. Empty until the replica has seen a record with an ID.</summary>
    public string RecordId { get; init; } = "";

    /// <summary>The highest revision of the record that this replica has seen. It never falls.</summary>
    public long RecordRevision { get; init; }

    /// <summary>The record says, or may say, that a guest has written here.</summary>
    public bool MayHoldData { get; init; }

    /// <summary>
    /// Pending if the volume was still being filled when this replica was created. It then admits no guest until it has stored Complete.
    /// So a copy with a guest's writes is never filled again, even if the record is lost.
    /// </summary>
    public FillState Fill { get; init; }

    /// <summary>The <see cref="VolumeFill.Round"/> to which <see cref="Fill"/> belongs.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long FillRound { get; init; }

    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? FillRevert { get; init; }

    /// <summary>The layers of the disk, oldest first.</summary>
    public IReadOnlyList<StoredLayer> Layers { get; init => field = value is { Count: > 0 } ? value : Array.Empty<StoredLayer>(); } =
        Array.Empty<StoredLayer>();

    /// <summary>The file of the checksums describes the disk.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool HasChecksums { get; init; }

    /// <summary>The addresses of all secondaries at the last attach of a further one. A restarted primary may rejoin any of them.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public IReadOnlyList<PeerSpec>? Peers { get; init => field = value is null ? null : new ValueList<PeerSpec>(value); }

    internal IEnumerable<PeerSpec> KnownPeers => (Peers ?? []).Prepend(Spec.Peer).OfType<PeerSpec>().DistinctBy(peer => peer.Node);

    /// <summary>Adds or replaces the peer, and drops those that the record no longer names.</summary>
    internal StoredReplica Knowing(PeerSpec peer, VolumeRecord? record) => this with
    {
        Peers = [.. KnownPeers.Prepend(peer).DistinctBy(each => each.Node).Where(each => record?.ReplicatesTo(each.Node) == true)],
    };

    public bool Started { get; init; }

    /// <summary>Stop ended replication in this term. A restart must not resume it.</summary>
    public bool Stopped { get; init; }

    /// <summary>A promotion has not yet committed or dropped its buffers. A restart continues it.</summary>
    public bool Promoting { get; init; }

    /// <summary>The fencing token of the secondary VM for which the disk is promoted, until the lineage has it. Otherwise 0.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long FollowerToken { get; init; }

    /// <summary>A promotion to the last checkpoint is incomplete. Without the buffers, the disk may be inconsistent.</summary>
    [JsonIgnore]
    public bool NeedsBuffers => Promoting && Spec.RecoveryPoint == RecoveryPoint.LastCheckpoint;

    /// <summary>The disk is inconsistent (it mixes two points in time) and needs a full resync.</summary>
    public bool IsMixture { get; init; }

    /// <summary>Release was called. A restart does not open the replica.</summary>
    public bool Released { get; init; }

    /// <summary>At its close, this copy may have lacked acknowledged writes. Meaningless while it is open.</summary>
    public bool MayMissWrites { get; init; }

    public bool HasUnreportedLoss { get; init; }

    /// <summary>Set before an empty bitmap replaces a lost one, until the lineage is reset.</summary>
    public bool HasLostMap { get; init; }

    /// <summary>Distinguishes a disk that was lost from one that has not been created yet.</summary>
    public bool DiskCreated { get; init; }

    /// <summary>The former size while the files may be smaller than the spec says, otherwise 0. The next open grows them.</summary>
    public long GrowsFromBytes { get; init; }

    /// <summary>
    /// The life ID of this copy. It changes whenever acknowledged writes may have been lost, for example in a power failure. It is not a
    /// <see cref="GenerationId"/>, which identifies content.
    /// </summary>
    public string Generation { get; init; } = "";

    /// <summary>The life ID of the last attached secondary. Without a lineage, a secondary with another one needs a full copy.</summary>
    public string PeerGeneration { get; init; } = "";

    /// <summary>The lineage's write count at the last open. Null if an agent without lineage support wrote this state.</summary>
    public long? LineageWrites { get; init; }

    /// <summary><see cref="SecondaryReplica.CheckpointSequence"/> at the last close in this term.</summary>
    public long CheckpointSequence { get; init; }

    /// <summary>At the secondary's last self-check or close. Null if it had no write since its checkpoint.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public CheckpointAge? CheckpointAge { get; init; }

    /// <summary>The replica was drained, flushed and closed. False while it is open, and so after a crash.</summary>
    public bool Clean { get; init; }

    /// <summary>
    /// The disk was flushed at a primary's close, or before an open that has not succeeded. So a reboot loses nothing, even if the state
    /// is not <see cref="Clean"/> because the copies may differ. False while the replica is open.
    /// </summary>
    public bool IsFlushed { get; init; }

    /// <summary>See <see cref="IReplicaFiles.CacheLife"/>. Begins with the kernel's boot id.</summary>
    public string BootId { get; init; } = "";

    /// <summary>Set together with a new <see cref="BootId"/>, until the lineage has stored the reboot.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public bool HasRebooted { get; init; }

    /// <summary>The disk's <see cref="Linux.FileIdentity"/>. Empty until the disk is created.</summary>
    public string DiskIdentity { get; init; } = "";

    /// <summary>
    /// A user accepted this disk, so it may serve although the record names newer data. Cleared once it has served, and before a primary
    /// overwrites it.
    /// </summary>
    [JsonPropertyName("isVouchedFor")]
    public bool IsAcceptedByUser { get; init; }

    /// <summary>The record's content at the first read after the user accepted this disk. Null before that read.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? AcceptedContent { get; init; }

    /// <summary>The disk's modification time at the clean close, in microseconds. 0 if unknown.</summary>
    public long DiskChanged { get; init; }

    /// <summary>Returns the state after a user has accepted the disk. The next open resets its lineage and deletes its layers.</summary>
    public StoredReplica Accepted(string life) => this with
    {
        Clean = false, Generation = life, PeerGeneration = "", IsAcceptedByUser = true, AcceptedContent = null, LineageWrites = null,
        HasChecksums = false, Layers = [],
    };

    /// <summary>The user's consent does not cover content that was recorded later. A snapshot may bring an old consent back.</summary>
    internal bool IsAcceptedFor(VolumeRecord record) => IsAcceptedByUser && (AcceptedContent ?? record.Content) == record.Content;
}
