using Colo.Contracts;
using Microsoft.Extensions.Logging;

namespace Colo.Replication;

/// <summary>Log messages of a replica. Event IDs 13xx are about its life, 14xx about replication. AgentLog has the others.</summary>
internal static partial class ReplicaLog
{
    [LoggerMessage(1301, LogLevel.Information, "volume {Volume} term {Term}: opened as {Role}, {How}")]
    public static partial void Opened(this ILogger log, string volume, long term, Contracts.Role role, string how);

    [LoggerMessage(1302, LogLevel.Error, "volume {Volume}: the replica is faulted: {Reason}")]
    public static partial void Faulted(this ILogger log, string volume, string reason);

    [LoggerMessage(1320, LogLevel.Error, "volume {Volume}: the primary serves a disk that it could not open again: {Reason}")]
    public static partial void PrimaryMisplaced(this ILogger log, string volume, string reason);

    [LoggerMessage(1303, LogLevel.Information, "volume {Volume} term {Term}: closed ({Why})")]
    public static partial void Closed(this ILogger log, string volume, long term, string why);

    [LoggerMessage(1304, LogLevel.Information, "volume {Volume}: deleted")]
    public static partial void Deleted(this ILogger log, string volume);

    [LoggerMessage(
        1305,
        LogLevel.Warning,
        "volume {Volume} term {Term}: the node went down or the pool was unmounted while the replica was open. "
            + "Unflushed writes and the last checkpoint are lost")]
    public static partial void LostCache(this ILogger log, string volume, long term);

    [LoggerMessage(
        1307,
        LogLevel.Information,
        "volume {Volume} term {Term}: promoted, recovery point {RecoveryPoint}, serving after {Milliseconds} ms")]
    public static partial void Promoted(this ILogger log, string volume, long term, RecoveryPoint recoveryPoint, double milliseconds);

    [LoggerMessage(
        1308,
        LogLevel.Warning,
        "volume {Volume}: {Sectors} sectors of lineage.map are damaged. The blocks that they cover will be copied again")]
    public static partial void MapDamaged(this ILogger log, string volume, int sectors);

    [LoggerMessage(1319, LogLevel.Warning, "volume {Volume}: the checkpoint is dropped, because its files are damaged: {Reason}")]
    public static partial void BuffersDamaged(this ILogger log, string volume, string reason);

    [LoggerMessage(1309, LogLevel.Warning, "volume {Volume}: closed, but the state file could not be written: {Reason}")]
    public static partial void CloseNotStored(this ILogger log, string volume, string reason);

    [LoggerMessage(1310, LogLevel.Information, "volume {Volume}: the disk has grown from {FormerBytes} to {Bytes} bytes")]
    public static partial void Grown(this ILogger log, string volume, long formerBytes, long bytes);

    [LoggerMessage(1400, LogLevel.Information, "volume {Volume} term {Term}: {From} -> {To} {Reason}")]
    public static partial void StateChanged(this ILogger log, string volume, long term, string from, string to, string reason);

    [LoggerMessage(1401, LogLevel.Warning, "volume {Volume} term {Term}: cannot attach the secondary at {Peer}, will retry: {Reason}")]
    public static partial void AttachFailed(this ILogger log, string volume, long term, string peer, string reason);

    [LoggerMessage(1403, LogLevel.Warning, "volume {Volume} term {Term}: the buffer needs a checkpoint ({Reason})")]
    public static partial void BufferPressure(this ILogger log, string volume, long term, CheckpointReason reason);

    [LoggerMessage(1404, LogLevel.Error, "volume {Volume} term {Term}: error {Number} {Name}: {Message}")]
    public static partial void ErrorLatched(this ILogger log, string volume, long term, int number, string name, string message);

    [LoggerMessage(1405, LogLevel.Information, "volume {Volume} term {Term}: record: primary {Primary}, secondary {Secondary} {State}")]
    public static partial void RecordChanged(
        this ILogger log, string volume, long term, string primary, string secondary, SecondaryState state);

    [LoggerMessage(1406, LogLevel.Information, "volume {Volume} term {Term}: secondary {Peer} attached, resync {Mode}")]
    public static partial void Attached(this ILogger log, string volume, long term, string peer, AttachMode mode);

    [LoggerMessage(1407, LogLevel.Warning, "volume {Volume} term {Term}: checkpoint failed: {Reason}")]
    public static partial void CheckpointFailed(this ILogger log, string volume, long term, string reason);

    [LoggerMessage(
        1408,
        LogLevel.Error,
        "volume {Volume} term {Term}: committing the buffer after the failover failed, will retry: {Reason}")]
    public static partial void CommitFailed(this ILogger log, string volume, long term, string reason);

    [LoggerMessage(1409, LogLevel.Warning, "volume {Volume}: the record is unavailable: {Reason}")]
    public static partial void RecordUnavailable(this ILogger log, string volume, string reason);

    [LoggerMessage(1410, LogLevel.Information, "volume {Volume}: the record is available again")]
    public static partial void RecordAvailable(this ILogger log, string volume);

    [LoggerMessage(1411, LogLevel.Warning, "volume {Volume} term {Term}: rejected the lineage that the primary announced: {Reason}")]
    public static partial void AnnouncementRefused(this ILogger log, string volume, long term, string reason);

    [LoggerMessage(
        1412, LogLevel.Information,
        "volume {Volume} term {Term}: resync {Mode} of {Bytes} bytes ended: {State} ({Copied} copied) {Failure}")]
    public static partial void ResyncEnded(
        this ILogger log, string volume, long term, AttachMode mode, long bytes, ResyncState state, long copied, string failure);

    [LoggerMessage(1413, LogLevel.Warning, "volume {Volume}: the replica was set aside ({Reason}). Its files are kept in {Directory}")]
    public static partial void SetAside(this ILogger log, string volume, string reason, string directory);

    [LoggerMessage(
        1415,
        LogLevel.Information,
        "volume {Volume} term {Term}: verify {State}: {Checked} of {Total} bytes compared {Failure}")]
    public static partial void VerifyEnded(
        this ILogger log, string volume, long term, VerifyState state, long @checked, long total, string failure);

    [LoggerMessage(
        1416,
        LogLevel.Error,
        "volume {Volume} term {Term}: verify: the disks differed in blocks of {Bytes} bytes in total, the first at offset {Offset}")]
    public static partial void DisksDiffered(this ILogger log, string volume, long term, long bytes, long? offset);

    [LoggerMessage(
        1417,
        LogLevel.Warning,
        "volume {Volume} term {Term}: verify: {Bytes} bytes could be read from one disk only, and are copied to the other")]
    public static partial void SectorsRepaired(this ILogger log, string volume, long term, long bytes);

    [LoggerMessage(1419, LogLevel.Error, "volume {Volume} term {Term}: a background task failed. The copy is reopened. Report this bug")]
    public static partial void TaskCrashed(this ILogger log, Exception exception, string volume, long term);

    [LoggerMessage(1430, LogLevel.Information, "volume {Volume}: the secondary VM with fencing token {Token} follows")]
    public static partial void Following(this ILogger log, string volume, long token);

    [LoggerMessage(1431, LogLevel.Information, "volume {Volume}: the secondary VM with fencing token {Token} no longer follows: {Reason}")]
    public static partial void FollowerEnded(this ILogger log, string volume, long token, string reason);

    [LoggerMessage(
        1440,
        LogLevel.Error,
        "volume {Volume}: the file of snapshot {Snapshot} is missing or damaged. This copy has lost it and the older snapshots")]
    public static partial void SnapshotsLost(this ILogger log, string volume, string snapshot);
}
