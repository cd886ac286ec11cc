using System.CommandLine;
using Colo.Cli.Installation;

namespace Colo.Cli.Snapshots;

/// <summary>The options that several commands share.</summary>
internal static class SnapshotOptions
{
    public static readonly Argument<string> Snapshot = new("snapshot") { Description = "Name of a snapshot, or of a group" };

    public static readonly Option<string?> Vm =
        new("--vm") { Description = "Take all disks of this VM as a group, and its definition", HelpName = "VM" };

    public static readonly Option<string?> Name = new("--name")
    {
        Description = "Name of the snapshot or group (default: the name of the volume or VM, and the time)",
        HelpName = "NAME",
    };

    public static readonly Option<string?> Target =
        new("--backup-target") { Description = "Also upload it to this backup target of the chart", HelpName = "NAME" };

    public static Option<bool> Full { get; } = new("--full")
    {
        Description = "Read the whole snapshot, and reuse only stored data that has just been read back",
    };

    public static Option<bool> SkipDamaged { get; } = new("--skip-damaged")
    {
        Description = "Restore zeroes for the blocks that the backup has lost, and list them",
    };

    public static Option TargetIn(Mode mode) => mode.ForCluster(Target, "a local backup goes into a directory. Use `backup create`");

    public static string? GivenName(this ParseResult parsed) => parsed.GetValue(Name) is { } given ? SnapshotNames.Require(given) : null;
}
