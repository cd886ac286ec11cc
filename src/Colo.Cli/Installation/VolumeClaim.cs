namespace Colo.Cli.Installation;

/// <summary>The claim that is bound to a volume.</summary>
/// <param name="Pods">The unfinished pods that use it. Null if they are unknown.</param>
public sealed record VolumeClaim(string Namespace, string Name, IReadOnlyList<string>? Pods = null);
