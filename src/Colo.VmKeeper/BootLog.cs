using Microsoft.Extensions.Logging;

namespace Colo.VmKeeper;

internal static partial class BootLog
{
    [LoggerMessage(9058, LogLevel.Warning, "The guest seems to sleep, so the keeper wakes it")]
    public static partial void Wakes(this ILogger log);

    [LoggerMessage(9059, LogLevel.Information, "The guest's disk {Disk} has grown to {Bytes} bytes")]
    public static partial void Grown(this ILogger log, string disk, long bytes);

    [LoggerMessage(9060, LogLevel.Warning, "The guest's disk {Disk} has not grown yet. The keeper retries: {Reason}")]
    public static partial void GrowthFailed(this ILogger log, string disk, string reason);
}
