using Microsoft.Extensions.Logging;

namespace Colo.Fuse;

internal static partial class FuseLog
{
    [LoggerMessage(6000, LogLevel.Error, "Device {Name}: {Request} failed with an exception")]
    public static partial void DiskThrew(this ILogger logger, Exception exception, string name, Opcode request);

    [LoggerMessage(6001, LogLevel.Information, "Device {Name} attached as {Path}")]
    public static partial void Attached(this ILogger logger, string name, string path);

    [LoggerMessage(6002, LogLevel.Information, "Device {Name} resumed as {Path} after a restart")]
    public static partial void Resumed(this ILogger logger, string name, string path);

    [LoggerMessage(6003, LogLevel.Warning,
        "Device {Name} was lost with the former process and its keeper. Programs that still use {Path} get I/O errors")]
    public static partial void Lost(this ILogger logger, string name, string path);

    [LoggerMessage(
        6004, LogLevel.Warning, "No colo-keeper listens on {Path}. Until one does, devices are lost if this process ends ({Reason})")]
    public static partial void NoKeeper(this ILogger logger, string path, string reason);

    [LoggerMessage(6005, LogLevel.Information, "The keeper on {Path} holds {Count} devices")]
    public static partial void Kept(this ILogger logger, string path, int count);

    [LoggerMessage(
        6006, LogLevel.Warning, "Device {Name}: the kernel rejected a short queue for {Path}. A write may wait behind all dirty pages")]
    public static partial void LongQueue(this ILogger logger, string name, string path);
}
