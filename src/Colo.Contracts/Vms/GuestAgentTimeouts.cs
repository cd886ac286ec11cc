namespace Colo.Contracts;

public static class GuestAgentTimeouts
{
    /// <summary>For a command that the agent answers at once.</summary>
    public static readonly TimeSpan Answer = TimeSpan.FromSeconds(10);

    /// <summary>
    /// For a freeze, and again for its thaw. Linux first writes its dirty pages, and runs hooks. Windows prepares its VSS writers, waits up
    /// to a minute for the freeze, and completes their backup in the thaw.
    /// </summary>
    public static readonly TimeSpan Freeze = TimeSpan.FromMinutes(2);

    /// <summary>For the snapshot of a VM, with a freeze and a thaw.</summary>
    public static readonly TimeSpan Snapshot = TimeSpan.FromMinutes(5);
}
