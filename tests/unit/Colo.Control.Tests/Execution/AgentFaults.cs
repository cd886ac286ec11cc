using Colo.Linux;
using Colo.Testing;

namespace Colo.Control.Tests.Execution;

/// <summary>Damages the files of an agent, and describes it when a test fails.</summary>
internal static class AgentFaults
{
    /// <summary>For the message of a test that failed.</summary>
    public static async Task<string> DescribeAsync(this AgentUnderTest agent, AgentWatcher feed)
    {
        bool answers = await AgentUnderTest.AnswersAsync(agent.Client, DateTime.UtcNow.AddSeconds(5));
        string log = agent.Log;
        return $"{agent.Node}: process {(agent.HasExited ? "ended" : "runs")}, {(answers ? "answers" : "does not answer")} the test; "
            + "the feed says " +
            $"'{feed.Describe(agent.Node).Fault ?? "it answers"}'; its log ends\n{log[Math.Max(0, log.Length - 6000)..]}";
    }

    /// <summary>Prevents creation of the probe file. Open files keep working.</summary>
    public static void ForbidPool(this AgentUnderTest agent)
    {
        string probe = Path.Combine(agent.PoolDirectory, ".probe");
        File.Delete(probe);
        Directory.CreateDirectory(probe);
    }

    /// <summary>Makes only the replica's state file read-only.</summary>
    public static void ForbidState(this AgentUnderTest agent, string uid)
    {
        // Use the older format without slots, so that the next write creates a new file.
        AtomicFile state = new(Path.Combine(agent.PoolDirectory, uid, "replica.state"), "replica");
        state.Write(state.Read()!.Bytes.Span);
        Directory.CreateDirectory(state.Path + ".new");
    }

    /// <summary>Corrupts both slots of the replica's state file.</summary>
    public static void DamageState(this AgentUnderTest agent, string uid)
    {
        string path = Path.Combine(agent.PoolDirectory, uid, "replica.state");
        byte[] content = File.ReadAllBytes(path);
        content[0] ^= 1;
        content[content.Length / 2] ^= 1;
        File.WriteAllBytes(path, content);
    }

    /// <summary>Undoes <see cref="LosePool"/> for one replica while the agent runs.</summary>
    public static void MountLate(this AgentUnderTest agent, string uid) =>
        Directory.Move(Path.Combine(agent.Root, "unmounted", uid), Path.Combine(agent.PoolDirectory, uid));

    /// <summary>Simulates a pool that was not mounted after a reboot.</summary>
    public static void LosePool(this AgentUnderTest agent)
    {
        Directory.Move(agent.PoolDirectory, Path.Combine(agent.Root, "unmounted"));
        Directory.CreateDirectory(agent.PoolDirectory);
    }
}
