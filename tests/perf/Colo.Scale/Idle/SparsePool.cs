using Colo.Testing;

namespace Colo.Scale.Idle;

/// <summary>An ext4 file system in a sparse file on the disk. Placement reserves the whole size of the volumes: terabytes.</summary>
internal sealed class SparsePool(string directory) : IAsyncDisposable
{
    public static async Task<SparsePool> MountAsync(string image, string directory, long sizeBytes)
    {
        await using (FileStream file = File.Create(image))
        {
            file.SetLength(sizeBytes);
        }

        (await Tool.RunAsync("mkfs.ext4", "-q", "-m0", "-T", "largefile4", "-E", "lazy_journal_init", image)).EnsureSuccess();
        Directory.CreateDirectory(directory);
        (await Tool.RunAsync("mount", "-o", "loop,noinit_itable,no_prefetch_block_bitmaps", image, directory)).EnsureSuccess();
        return new(directory);
    }

    /// <summary>The kernel frees the loop device when the agent has closed its files.</summary>
    public async ValueTask DisposeAsync() => (await Tool.RunAsync("umount", "--lazy", directory)).EnsureSuccess();
}
