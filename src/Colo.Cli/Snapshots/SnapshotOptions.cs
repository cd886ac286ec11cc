using System.CommandLine;

namespace Colo.Cli.Snapshots;

/// <summary>The options that the commands on a cluster and on one machine share.</summary>
internal static class SnapshotOptions
{
    /// <summary>The limit of spec.groupSize.</summary>
    private const int MaxGroupSize = 32;

    /// <summary>A copy takes as long as its size requires.</summary>
    public static readonly TimeSpan CopyTimeout = TimeSpan.FromDays(1);

    public static readonly Argument<string> Snapshot = new("snapshot") { Description = "Name of a snapshot, or of a group" };

    public static readonly Option<string?> Vm =
        new("--vm") { Description = "Take all disks of this VM as a group, and its definition", HelpName = "VM" };

    public static readonly Option<string?> Name = new("--name")
    {
        Description = "Name of the snapshot or group (default: the name of the volume or VM, and the time)",
        HelpName = "NAME",
    };

    public static void RequireGroup(IReadOnlyList<string> volumes)
    {
        string? fault = volumes.Count > MaxGroupSize ? $"a group has at most {MaxGroupSize} volumes"
            : volumes.CountBy(name => name, StringComparer.Ordinal).FirstOrDefault(count => count.Value > 1).Key is { } twice
                ? $"the volume {twice} is named twice"
            : null;
        if (fault is not null)
        {
            throw new CommandException(ExitCode.Usage, fault);
        }
    }
}
