namespace Colo.Agent.Volumes;

internal static partial class GuestLog
{
    [LoggerMessage(1475, LogLevel.Error, "{Subject}: a periodic update had an internal error, and will be repeated")]
    public static partial void PeriodicWorkCrashed(this ILogger log, string subject, Exception error);
}
