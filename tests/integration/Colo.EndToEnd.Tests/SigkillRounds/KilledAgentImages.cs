using Colo.Agent.Volumes;
using Colo.Testing;

namespace Colo.EndToEnd.Tests.SigkillRounds;

/// <summary>Runs qemu-img check on the buffers of a killed agent.</summary>
internal static class KilledAgentImages
{
    private const int Leaks = 3;
    private const int CannotOpen = 1;

    /// <summary>
    /// The hidden and active disk of the current epoch must not be corrupt. Those of other epochs may be incomplete, because the agent
    /// never opens them again.
    /// </summary>
    /// <returns>The number of checked images.</returns>
    public static async Task<int> CheckAsync(TwoNodes nodes, string node)
    {
        string directory = nodes.Buffers(node);
        string[] images = Directory.Exists(directory) ? Directory.GetFiles(directory, "*.qcow2") : [];
        string state = Path.Combine(Path.GetDirectoryName(nodes.Disk(node))!, ReplicaFiles.StateFileName);
        long epoch = File.Exists(state)
            ? new EpochStore(directory, nodes.Disk(node), 0, new StoredReplicaFile(state).Read()!.BootId).Read().Epoch : 0;
        foreach (string image in images)
        {
            bool counts = Path.GetFileName(image).EndsWith($"-{epoch}.qcow2", StringComparison.Ordinal);
            ToolResult check = await Tool.RunAsync("qemu-img", "check", image);
            bool clean = check.ExitCode is 0 or Leaks || (!counts && check.ExitCode == CannotOpen);
            clean.ShouldBeTrue($"{image} (epoch {epoch}): qemu-img check ended with {check.ExitCode}\n{check.Output}\n{check.Error}");
        }

        return images.Length;
    }
}
