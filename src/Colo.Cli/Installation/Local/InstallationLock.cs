using Colo.Linux;

namespace Colo.Cli.Installation.Local;

/// <summary>Serializes commands that create or remove an installation. The kernel frees the lock if its holder dies.</summary>
internal static class InstallationLock
{
    /// <summary>EAGAIN: another process holds the lock.</summary>
    public const int Held = 11;

    private static readonly TimeSpan Retry = TimeSpan.FromMilliseconds(20);

    public static async Task<IDisposable> TakeAsync(LocalLayout layout, CancellationToken token)
    {
        while (true)
        {
            Directories.Create(layout.Root);
            try
            {
                FileStream file = new(layout.Lock, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferSize: 0);
                if (!IsRemoved(file))
                {
                    return file;
                }

                await file.DisposeAsync();
            }
            catch (IOException e) when (e.HResult == Held || e is DirectoryNotFoundException)
            {
                await Task.Delay(Retry, token);
            }
        }
    }

    /// <summary>`down` may remove the file while it holds the lock. Then another command can lock a new file of that name.</summary>
    private static bool IsRemoved(FileStream file) =>
        new FileInfo($"/proc/self/fd/{file.SafeFileHandle.DangerousGetHandle()}")
            .LinkTarget?.EndsWith(" (deleted)", StringComparison.Ordinal) == true;
}
