namespace Colo.Contracts;

public sealed record BackupCheck
{
    /// <summary>
    /// Request on a snapshot. Each new value reads back all backups of its volume. A value that begins with <c>quick</c> reads no data, and
    /// one that begins with <c>repair</c> also repairs the repository. The answer is in <c>status.backup.check</c>.
    /// </summary>
    public const string RequestAnnotation = "colo.dev/check-backup";

    public const string QuickPrefix = "quick", RepairPrefix = "repair";

    public const int MaxRequestLength = 64;

    /// <summary>Time at which the last check ended.</summary>
    public DateTimeOffset? Time { get; init; }

    /// <summary>The last answered value of the annotation colo.dev/check-backup.</summary>
    public string? Request { get; init; }

    /// <summary>Share of a requested check that is done, while it runs.</summary>
    public double? Percent { get; init; }

    /// <summary>Why the check has failed, or DamagedRepository if the repository needs a repair.</summary>
    public string? Reason { get; init; }

    /// <summary>Explanation of the reason.</summary>
    public string? Message { get; init; }

    /// <param name="request">A value of <see cref="RequestAnnotation"/>, or empty.</param>
    public static CheckBackupRequest Call(string repository, string backup, string request) => new()
    {
        Repository = repository,
        Backup = backup,
        Demand = request,
        ReadsData = !request.StartsWith(QuickPrefix, StringComparison.Ordinal),
        Repairs = request.StartsWith(RepairPrefix, StringComparison.Ordinal),
    };
}

public sealed record BackupLoss
{
    /// <summary>DamagedRepository, MixedRepository, NoSuchBackup, or UnreadableBlocks if no copy of the snapshot could read them.</summary>
    public string Reason { get; init; } = "";

    /// <summary>Explanation of the reason.</summary>
    public string Message { get; init; } = "";

    /// <summary>Bytes of the disk that are lost. 0 if nothing of the backup can be read.</summary>
    public long LostBytes { get; init; }

    /// <summary>The first 32 lost ranges of the disk, as OFFSET+LENGTH in bytes.</summary>
    public IReadOnlyList<string> Ranges { get; init; } = [];

    public static BackupLoss Of(BackupDamage damage, int maxRanges = 32) => new()
    {
        Reason = damage.Cause?.Reason ?? "",
        Message = Printable.Of(damage.Cause?.Message ?? "", maxLength: 500),
        LostBytes = damage.LostBytes,
        Ranges = [.. damage.Ranges.Take(maxRanges).Select(range => $"{range.OffsetBytes}+{range.LengthBytes}")],
    };
}
