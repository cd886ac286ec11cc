using Microsoft.Extensions.Logging;

namespace Colo.Replication;

internal static partial class ChecksumLog
{
    [LoggerMessage(1441, LogLevel.Warning, "volume {Volume}: {Blocks} blocks in {Range} of this copy do not match their checksums")]
    public static partial void BlocksDamaged(this ILogger log, string volume, int blocks, Blocks.BlockRange range);

    [LoggerMessage(1442, LogLevel.Warning, "volume {Volume}: this copy has no checksums until it is opened again: {Reason}")]
    public static partial void ChecksumsOff(this ILogger log, string volume, string reason);

    [LoggerMessage(1443, LogLevel.Information, "volume {Volume}: {Blocks} blocks got new checksums, which a crash may have outdated")]
    public static partial void ChecksumsRevised(this ILogger log, string volume, long blocks);
}
