using Colo.Linux.Native;

namespace Colo.Linux;

public static class OwnUser
{
    /// <summary>Changes the user and the only group of all threads to this ID, for good. That ends root's capabilities.</summary>
    /// <exception cref="IOException">The process lacks SETUID or SETGID.</exception>
    public static unsafe void Become(uint id)
    {
        if (Libc.Setgroups(0, null) < 0 || Libc.Setresgid(id, id, id) < 0 || Libc.Setresuid(id, id, id) < 0)
        {
            throw Errno.LastError($"changing to user {id}, which needs the capabilities SETUID and SETGID");
        }
    }

    /// <summary>A securebit can preserve capabilities through a change of the user.</summary>
    /// <exception cref="IOException">The process has one.</exception>
    public static void RequireNoCapability()
    {
        if (!File.ReadLines("/proc/self/status").Contains("CapPrm:\t0000000000000000", StringComparer.Ordinal))
        {
            throw new IOException("the process has kept a capability");
        }
    }
}
