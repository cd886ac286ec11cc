using System.Globalization;
using Colo.Contracts;

namespace Colo.Cli.Installation;

internal static class SnapshotNames
{
    /// <summary>A group's name has at most 63 characters, and may get a suffix.</summary>
    private const int MaxLength = 54;

    /// <summary>The limit of spec.groupSize.</summary>
    private const int MaxGroupSize = 32;

    public static string SubjectOf(string? vm, IReadOnlyList<string> volumes) =>
        vm ?? (volumes is [var only] ? only.Split('/')[^1] : "group");

    /// <summary>Such as db-20270103-014500, in UTC.</summary>
    public static string Dated(string subject, DateTimeOffset time)
    {
        string suffix = time.UtcDateTime.ToString("-yyyyMMdd-HHmmss", CultureInfo.InvariantCulture);
        return subject[..Math.Min(subject.Length, MaxLength - suffix.Length)].Replace('.', '-') + suffix;
    }

    /// <summary>The name of one of several snapshots or volumes that belong together.</summary>
    public static string OfMember(string name, string member, int count) => count == 1 ? name : $"{name}-{member}";

    public static string Require(string name) => VolumeRules.IsName(name) && name.Length <= MaxLength
        ? name
        : throw new CommandException(ExitCode.Usage, $"the name '{name}' must be 1 to {MaxLength} lower-case letters, digits or '-'");

    public static string RequireForVolume(string name) => VolumeRules.IsName(name)
        ? name
        : throw new CommandException(ExitCode.Usage, $"the name '{name}' must be 1 to 63 lower-case letters, digits or '-'");

    public static CommandException VolumeExists(string name) =>
        new(ExitCode.Usage, $"a volume '{name}' exists already. Choose another name");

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
