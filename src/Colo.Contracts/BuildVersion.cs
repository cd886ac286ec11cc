using System.Reflection;

namespace Colo.Contracts;

/// <summary>All programs of a build have one version.</summary>
public static class BuildVersion
{
    /// <summary>The release, such as 0.2.0. The chart has the same number.</summary>
    public static string Release { get; } = typeof(BuildVersion).Assembly.GetName().Version!.ToString(3);

    /// <summary>The text of `--version`: the release, and after a plus sign the commit, if the build knew it.</summary>
    public static string Full { get; } =
        typeof(BuildVersion).Assembly.GetCustomAttribute<AssemblyInformationalVersionAttribute>()!.InformationalVersion;
}
