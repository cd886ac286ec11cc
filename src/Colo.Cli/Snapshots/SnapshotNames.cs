using System.Globalization;
using Colo.Contracts;

namespace Colo.Cli.Snapshots;

internal static class SnapshotNames
{
    /// <summary>A group's name has at most 63 characters, and may get a suffix.</summary>
    private const int MaxLength = 54;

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
}
