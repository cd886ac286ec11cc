using Colo.Linux;

namespace Colo.Agent.Options;

/// <summary>Makes sure at startup that other users of the node can neither read nor replace the agent's files.</summary>
public static class AgentDirectories
{
    /// <summary>A guest that is not root reaches its socket through this directory. It cannot list the others.</summary>
    private const UnixFileMode OthersMayPass = PrivateDirectory.OwnerOnly | UnixFileMode.GroupExecute | UnixFileMode.OtherExecute;

    /// <exception cref="UnsafeDirectoryException">Another user created one of them, or can write to it.</exception>
    public static void Secure(AgentOptions options)
    {
        foreach (string pool in options.Pools.Values)
        {
            PrivateDirectory.Require(pool);
        }

        string[] optional = [options.ArbiterDirectory, options.StateDirectory, options.SharedGuestDirectory];
        foreach (string directory in optional.Where(path => path.Length > 0))
        {
            PrivateDirectory.Require(directory);
        }

        PrivateDirectory.Create(options.SocketDirectory, OthersMayPass);
        SecureMemory(options);
    }

    public static string Memory(AgentOptions options) => Path.Combine(options.MemoryBufferDirectory, options.NodeName);

    private static void SecureMemory(AgentOptions options)
    {
        PrivateDirectory.Require(options.MemoryBufferDirectory);
        try
        {
            PrivateDirectory.Create(Memory(options));
        }
        catch (IOException e) when (e is not UnsafeDirectoryException)
        {
            // Without memory for buffers, they are kept in the pool.
        }

        // Another user may have created it since the first check.
        PrivateDirectory.Require(options.MemoryBufferDirectory);
    }
}
