using Colo.Hosting;

namespace Colo.Operator.Options;

public sealed class SnapshotClassOptions
{
    [Option("NAME", "snapshot class to create, also for groups, if its CRD exists and the driver has none (default: none is created)")]
    public string Name { get; init; } = "";

    [Option("true|false", "make it the driver's default class", Name = "default")]
    public bool IsDefault { get; init; }

    [Option("true|false", "give it the deletionPolicy Retain instead of Delete")]
    public bool Retain { get; init; }

    [Option("NAME=VALUE", "a parameter of that class (can be repeated)", Name = "parameter")]
    public Dictionary<string, string> Parameters { get; init; } = new(StringComparer.Ordinal);

    [Option("NAME", "Helm release in the operator's namespace that takes over that class at its next upgrade")]
    public string Release { get; init; } = "";
}
