using System.Runtime.InteropServices;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>
/// An fsync that reports failure. <see cref="RandomAccess.FlushToDisk"/> and <see cref="FileStream.Flush(bool)"/> ignore it.
/// </summary>
public static class FileSync
{
    /// <summary>The file's content and attributes survive a power cut when this returns.</summary>
    /// <param name="file">An open file without unwritten bytes in a buffer of .NET.</param>
    /// <exception cref="IOException">fsync failed. What was written since the last successful one may be lost. HResult is the
    /// errno.</exception>
    public static void Flush(SafeFileHandle file, string path)
    {
        if (DiskCache.Sync(file) is not 0 and int errno)
        {
            throw new IOException($"{path}: fsync failed: {Marshal.GetPInvokeErrorMessage(errno)} (errno {errno})", errno);
        }
    }
}
