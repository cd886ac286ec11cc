using Microsoft.Extensions.Logging;

namespace Colo.Fronts;

internal static partial class FrontLog
{
    [LoggerMessage(1450, LogLevel.Information, "volume {Volume}: the front uses the primary on {Primary}, term {Term}")]
    public static partial void FrontConnected(this ILogger log, string volume, string primary, long term);

    [LoggerMessage(1451, LogLevel.Warning, "volume {Volume}: the front lost the primary on {Primary}, term {Term}. I/O waits: {Reason}")]
    public static partial void FrontDisconnected(this ILogger log, string volume, string primary, long term, string reason);

    [LoggerMessage(1452, LogLevel.Error, "volume {Volume}: the front fails all requests from now on. {Reason}")]
    public static partial void FrontFailed(this ILogger log, string volume, string reason);

    [LoggerMessage(1470, LogLevel.Information, "volume {Volume}: a guest continues with the primary on {Primary}, term {Term}: {Reason}")]
    public static partial void GuestFollowed(this ILogger log, string volume, string primary, long term, string reason);

    [LoggerMessage(1471, LogLevel.Warning, "volume {Volume}: a guest is disconnected: {Reason}")]
    public static partial void GuestDisconnected(this ILogger log, string volume, string reason);

    [LoggerMessage(1472, LogLevel.Error, "volume {Volume}: all requests of a guest fail from now on, because {Reason}. Restart the guest")]
    public static partial void GuestFailed(this ILogger log, string volume, string reason);

    [LoggerMessage(1473, LogLevel.Warning, "volume {Volume}: a guest that reconnects may not notice lost writes: {Reason}")]
    public static partial void GuestNoteFailed(this ILogger log, string volume, string reason);

    [LoggerMessage(
        1479,
        LogLevel.Error,
        "volume {Volume}: this guest may be one that was disconnected earlier, and a restart does not prove that it is new. "
            + "Give it a fencing token, or stop all former guests and run on this node: rm {Notes}")]
    public static partial void GuestUnidentified(this ILogger log, string volume, string notes);
}
