using Colo.Blocks;

namespace Colo.Replication;

internal static class BlockStatusCheck
{
    /// <summary>For work that no guest waits for.</summary>
    public static void Require(this BlockStatus status, string request)
    {
        if (status != BlockStatus.Ok)
        {
            throw status == BlockStatus.NoSpace
                ? new VolumeFaultException(VolumeFaultKind.Exhausted, $"{request} failed, because the pool is full")
                : new IOException($"{request} failed: {status}");
        }
    }
}
