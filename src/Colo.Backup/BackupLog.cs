namespace Colo.Backup;

/// <summary>Event ids 7000 to 7099.</summary>
internal static partial class BackupLog
{
    [LoggerMessage(7000, LogLevel.Information, "stored snapshot {Snapshot} as {Reference}: read {ReadBytes} bytes, added {StoredBytes}")]
    public static partial void Uploaded(this ILogger log, string snapshot, string reference, long readBytes, long storedBytes);

    [LoggerMessage(7001, LogLevel.Warning, "{Operation} failed: {Reason}: {Message}")]
    private static partial void Failed(this ILogger log, string operation, string reason, string message, Exception? bug);

    [LoggerMessage(7002, LogLevel.Information, "removed backup {Reference}")]
    public static partial void Forgot(this ILogger log, string reference);

    [LoggerMessage(7003, LogLevel.Information, "pruned repository {Repository}")]
    public static partial void Pruned(this ILogger log, string repository);

    [LoggerMessage(7004, LogLevel.Information, "serving backup {Reference} for a restore")]
    public static partial void Opened(this ILogger log, string reference);

    [LoggerMessage(7005, LogLevel.Warning, "rejected {Peer}: {Reason}")]
    public static partial void Rejected(this ILogger log, string peer, string reason);

    [LoggerMessage(7010, LogLevel.Information, "marked backup {Reference} as deleted")]
    public static partial void MarkedDeleted(this ILogger log, string reference);

    [LoggerMessage(7020, LogLevel.Warning, "repository {Repository}: {Defect}")]
    public static partial void FoundDefect(this ILogger log, string repository, string defect);

    [LoggerMessage(7021, LogLevel.Information, "repaired the index of repository {Repository}")]
    public static partial void Repaired(this ILogger log, string repository);

    [LoggerMessage(7022, LogLevel.Warning, "the restore of {Reference} skips {LengthBytes} bytes at offset {OffsetBytes}")]
    public static partial void Skipped(this ILogger log, string reference, long offsetBytes, long lengthBytes);

    [LoggerMessage(7023, LogLevel.Warning, "backup {Reference} lacks {LostBytes} bytes that no copy of its snapshot could read")]
    public static partial void StoredWithGaps(this ILogger log, string reference, long lostBytes);

    public static Contracts.BackupFailure Report(this ILogger log, string operation, Exception e)
    {
        Contracts.BackupFailure failure = BackupException.Describe(e);
        log.Failed(operation, failure.Reason, failure.Message, e is BackupException ? null : e);
        return failure;
    }
}
