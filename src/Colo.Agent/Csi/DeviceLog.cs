namespace Colo.Agent.Csi;

/// <summary>Event IDs 17xx: volumes of pods.</summary>
internal static partial class DeviceLog
{
    [LoggerMessage(1700, LogLevel.Information, "volume {Volume} is staged as {Device}")]
    public static partial void Staged(this ILogger log, string volume, string device);

    [LoggerMessage(1701, LogLevel.Information, "volume {Volume} is unstaged")]
    public static partial void Unstaged(this ILogger log, string volume);

    [LoggerMessage(1702, LogLevel.Information, "volume {Volume} is blank and is formatted with {Filesystem}")]
    public static partial void Formatting(this ILogger log, string volume, string filesystem);

    [LoggerMessage(1703, LogLevel.Warning, "volume {Volume}: {Call} failed: {Reason}")]
    public static partial void NodeCallFailed(this ILogger log, string volume, string call, string reason);

    [LoggerMessage(1704, LogLevel.Error, "the device of volume {Volume} is lost. Delete the pods that use it on this node ({Reason})")]
    public static partial void DeviceLost(this ILogger log, string volume, string reason);

    [LoggerMessage(1705, LogLevel.Warning, "volume {Volume} is unstaged, but a program still uses its device and now gets I/O errors")]
    public static partial void StillInUse(this ILogger log, string volume);

    [LoggerMessage(1706, LogLevel.Warning, "cannot clean up {What}: {Reason}")]
    public static partial void NotCleanedUp(this ILogger log, string what, string reason);

    [LoggerMessage(1707, LogLevel.Information, "the kubelet has registered the CSI driver")]
    public static partial void Registered(this ILogger log);

    [LoggerMessage(1708, LogLevel.Error, "the kubelet has not registered the CSI driver: {Reason}")]
    public static partial void NotRegistered(this ILogger log, string reason);

    [LoggerMessage(1709, LogLevel.Warning, "volumes may stall if this node runs short of memory: {Reason}")]
    public static partial void MemoryNotProtected(this ILogger log, string reason);

    [LoggerMessage(
        1711,
        LogLevel.Warning,
        "{Directory} shows no running pod, so volumes can be unstaged under their pods. Check the kubelet's cgroups")]
    public static partial void NoPodCgroups(this ILogger log, string directory);

    [LoggerMessage(1712, LogLevel.Warning, "volume {Volume}: e2fsck has repaired the filesystem: {Report}")]
    public static partial void FilesystemRepaired(this ILogger log, string volume, string report);

    [LoggerMessage(1715, LogLevel.Warning, "volume {Volume}: the filesystem keeps the size of its source until the next stage: {Reason}")]
    public static partial void CopyNotGrown(this ILogger log, string volume, string reason);

    [LoggerMessage(1716, LogLevel.Warning,
        "volume {Volume}: the writes that pods have not synced may be missing in a snapshot, or after a reboot: {Reason}")]
    public static partial void NotSynced(this ILogger log, string volume, string reason);
}
