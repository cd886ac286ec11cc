using System.Runtime.InteropServices;
using Colo.Linux.Native;

namespace Colo.Linux;

/// <summary>Changes the group of a file or unix socket, for which .NET has no API.</summary>
public static class FileGroup
{
    /// <summary>Makes chown(2) keep the owner.</summary>
    private const uint Unchanged = uint.MaxValue;

    /// <summary>Requires membership in the group, or CAP_CHOWN. Does not follow symbolic links.</summary>
    public static void Change(string path, uint group)
    {
        if (Libc.Lchown(path, Unchanged, group) != 0)
        {
            int error = Marshal.GetLastPInvokeError();
            throw new IOException($"cannot change the group of {path} to {group}: {Marshal.GetPInvokeErrorMessage(error)}");
        }
    }
}
