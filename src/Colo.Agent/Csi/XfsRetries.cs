using Colo.Linux.Devices;

namespace Colo.Agent.Csi;

/// <summary>XFS repeats a failed write of metadata for ever. A mount waits for those of its recovery, and cannot be killed.</summary>
internal static class XfsRetries
{
    /// <summary>The filesystem then shuts down at the next failure. Its log keeps the changes for the next mount.</summary>
    public static void End(LoopDevice device)
    {
        try
        {
            foreach (string error in Directory.GetDirectories($"/sys/fs/xfs/{Path.GetFileName(device.Path)}/error/metadata"))
            {
                File.WriteAllText(Path.Combine(error, "max_retries"), "0");
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // These files exist only from the start of a mount until its unmount.
        }
    }
}
