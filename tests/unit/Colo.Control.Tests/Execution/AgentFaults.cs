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
        return $"{agent.Node}: process {(agent.HasExited ? "ended" : "runs")}, {(answers ? "answers" : "does not answer")} the test; the feed says " +
            $"'{feed.Describe(agent.Node).Fault ?? "it answers"}'; its log ends\n{log[Math.Max(0, log.Length - 6000)..]}";
    }

    /// <summary>The probe file cannot be made any more. Open files go on.</summary>
    public static void ForbidPool(this AgentUnderTest agent)
    {
        string probe = Path.Combine(agent.PoolDirectory, ".probe");
        File.Delete(probe);
        Directory.CreateDirectory(probe);
    }

    /// <summary>The replica's state file can be read, and not be written any more. Everything else in the pool can be written.</summary>
    public static void ForbidState(this AgentUnderTest agent, string uid)
    {
        // As an older version left it: without slots, so that the next write makes a new file.
        AtomicFile state = new(Path.Combine(agent.PoolDirectory, uid, "replica.state"), "replica");
        state.Write(state.Read()!.Bytes.Span);
        Directory.CreateDirectory(state.Path + ".new");
    }

    /// <summary>In both slots of the replica's state file.</summary>
    public static void DamageState(this AgentUnderTest agent, string uid)
    {
        string path = Path.Combine(agent.PoolDirectory, uid, "replica.state");
        byte[] content = File.ReadAllBytes(path);
        content[0] ^= 1;
        content[content.Length / 2] ^= 1;
        File.WriteAllBytes(path, content);
    }

    /// <summary>As after a reboot that did not mount it.</summary>
    public static void LosePool(this AgentUnderTest agent)
    {
        Directory.Move(agent.PoolDirectory, Path.Combine(agent.Root, "unmounted"));
        Directory.CreateDirectory(agent.PoolDirectory);
    }
}
