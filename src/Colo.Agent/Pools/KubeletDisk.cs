using Colo.Agent.Options;

namespace Colo.Agent.Pools;

/// <summary>A kubelet evicts pods, also those of VMs, if its filesystem fills. So a pool there must leave some of it.</summary>
internal static class KubeletDisk
{
    /// <summary>The higher of the kubelet's default thresholds, imagefs.available.</summary>
    private const double EvictionShare = 0.15;

    /// <summary>The space that the pool must leave. 0 if it has its own filesystem, or if the agent runs in no pod.</summary>
    public static long KeptBytes(AgentOptions options, string pool, long totalBytes) =>
        options.StateDirectory.Length > 0 && options.NodeMountsFile != AgentOptions.OwnMountsFile
            ? KeptBytes(options, pool, totalBytes, new(File.ReadAllText(AgentOptions.OwnMountsFile)))
            : 0;

    /// <summary>The state directory stands for the root disk, which usually has the images.</summary>
    internal static long KeptBytes(AgentOptions options, string pool, long totalBytes, MountTable mounts)
    {
        string[] ofKubelet = [options.StateDirectory, .. options.Csi.IsEnabled ? [options.Csi.RegistrationSocket] : Array.Empty<string>()];
        string directory = new DirectoryInfo(options.Pools[pool]) is { LinkTarget: not null } link
            ? link.ResolveLinkTarget(returnFinalTarget: true)!.FullName
            : options.Pools[pool];
        bool isShared = mounts.Locate(directory) is { } own && ofKubelet.Any(path => mounts.Locate(path)?.Device == own.Device);
        return !isShared ? 0
            : options.PoolMinFree.ContainsKey(pool) ? options.LimitsOf(pool).MinFreeOf(totalBytes)
            : (long)(totalBytes * EvictionShare);
    }
}
