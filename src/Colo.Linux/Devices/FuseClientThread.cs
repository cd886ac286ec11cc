using System.Runtime.ExceptionServices;
using Colo.Blocks;
using Colo.Linux.Native;

namespace Colo.Linux.Devices;

/// <summary>
/// Runs calls that wait for a FUSE reply from this process. If the process is killed during such a call, the kernel ends the call when
/// the last descriptor of the file system is closed. It closes the descriptors of a process when the last thread that shares them has
/// ended. So the thread that makes the call must not share them, or the process would never end.
/// </summary>
public static class FuseClientThread
{
    /// <summary>One thread at a time: each has copies of the descriptors of all other file systems.</summary>
    private static readonly Lock Turn = new();

    /// <param name="channel">The only channel of the file system that the call uses.</param>
    /// <param name="call">It must close each descriptor that it opens. Other threads cannot use it, and do not see when it closes one of
    /// theirs.</param>
    public static void Run(FuseChannel channel, Action call)
    {
        ExceptionDispatchInfo? failure = null;
        lock (Turn)
        {
            Thread thread = BackgroundThread.Start("fuse client", () =>
            {
                try
                {
                    UnshareDescriptors(channel);
                    call();
                }
                catch (Exception e)
                {
                    failure = ExceptionDispatchInfo.Capture(e);
                }
            });
            thread.Join();
        }

        failure?.Throw();
    }

    private static void UnshareDescriptors(FuseChannel channel)
    {
        if (Libc.Unshare(Constants.CLONE_FILES) < 0)
        {
            throw Errno.LastError("unshare(CLONE_FILES) failed");
        }

        _ = Libc.Close((int)channel.Descriptor.DangerousGetHandle());
    }
}
