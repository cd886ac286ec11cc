using Colo.Linux.Native;

namespace Colo.Linux.Devices;

/// <summary>
/// Settings for a process that serves block devices. The kernel can free their dirty pages only through this process, so the process must
/// make progress when memory is short.
/// </summary>
public static class ProcessMemory
{
    /// <summary>Keeps each page in memory once it was used. Address space that is only reserved costs nothing.</summary>
    /// <exception cref="IOException">The process lacks CAP_IPC_LOCK.</exception>
    public static void Lock()
    {
        if (Libc.Mlockall(Constants.MCL_CURRENT | Constants.MCL_FUTURE | Constants.MCL_ONFAULT) < 0)
        {
            throw Errno.LastError("mlockall");
        }
    }

    /// <summary>
    /// Memory allocations of the calling thread no longer wait for I/O. Threads inherit this from the thread that starts them, so call it
    /// before the thread pool is used.
    /// </summary>
    /// <exception cref="IOException">The process lacks CAP_SYS_RESOURCE.</exception>
    public static void BecomeIoFlusher()
    {
        if (Libc.Prctl(Constants.PR_SET_IO_FLUSHER, 1, 0, 0, 0) < 0)
        {
            throw Errno.LastError("PR_SET_IO_FLUSHER");
        }
    }
}
