using Colo.Contracts;
using Colo.Linux;

namespace Colo.Cli.Installation.Local;

internal static class PoolFileLimit
{
    /// <summary>Returns why the pools cannot hold a disk of this size, or null.</summary>
    public static string? RefusalOf(LocalLayout layout, IEnumerable<string> nodes, ReplicatedVolumeSpec spec) => (
        from node in nodes
        let pool = layout.Pool(node, spec.StoragePool)
        let maxBytes = Measure(pool) / VolumeRules.GrainBytes * VolumeRules.GrainBytes
        where maxBytes > 0 && spec.Size.Bytes > maxBytes
        select $"spec.size {spec.Size} is above the largest file that the file system of {pool} allows. "
            + $"Request at most {new ByteQuantity(maxBytes)}, or use a --dir on another file system, such as XFS").FirstOrDefault();

    /// <summary>The directory need not exist yet. Returns 0 if it cannot be written, which the agent reports.</summary>
    private static long Measure(string directory)
    {
        while (!Directory.Exists(directory))
        {
            directory = Path.GetDirectoryName(directory)!;
        }

        try
        {
            using FileStream probe = new(
                Path.Combine(directory, $".size-{Guid.NewGuid():N}"), FileMode.CreateNew, FileAccess.Write, FileShare.ReadWrite,
                bufferSize: 0, FileOptions.DeleteOnClose);
            return FileSizeLimit.Of(probe.Name);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            return 0;
        }
    }
}
