namespace Colo.Agent.Pools;

/// <summary>A directory by its filesystem and its path in that filesystem. It is the same in every mount namespace.</summary>
internal sealed record DiskPath(string Device, string Path);

/// <summary>The mounts of one namespace, in the format of proc_pid_mountinfo(5). No method accesses a disk.</summary>
internal sealed class MountTable(string text)
{
    private readonly Mount[] mounts = [.. text.Split('\n').Select(Parse).OfType<Mount>()];

    /// <param name="Root">The directory of the filesystem that appears at <paramref name="Point"/>.</param>
    private sealed record Mount(string Id, string Parent, string Device, string Root, string Point, bool IsAutomounter);

    /// <param name="path">Absolute, without symbolic links.</param>
    public DiskPath? Locate(string path)
    {
        Mount[] above = Above(path);
        Mount? top = null;
        IEnumerable<Mount> children = above.Where(m => !above.Any(parent => parent != m && parent.Id == m.Parent));

        // If two mounts have the same parent, the mount with the shorter path hides the other.
        while (children.MinBy(m => m.Point.Length) is { } child)
        {
            top = child;
            children = above.Where(m => m != child && m.Parent == child.Id);
        }

        return top is null ? null : new(top.Device, top.Root + WithSlash(path)[top.Point.Length..]);
    }

    /// <summary>The path at which the directory is mounted, even if a later mount hides it. Null if there is none.</summary>
    /// <param name="expected">Preferred, because another path to the same directory must not conceal that this one is hidden.</param>
    public string? PathOf(DiskPath directory, string expected) => mounts
        .Where(m => m.Device == directory.Device && directory.Path.StartsWith(m.Root, StringComparison.Ordinal))
        .Select(m => m.Point + directory.Path[m.Root.Length..])
        .MaxBy(path => (path == WithSlash(expected), Locate(path) == directory));

    /// <summary>The number of filesystems on the path and its parents, including hidden ones.</summary>
    public int DepthOf(string path) => Above(path).Where(m => !m.IsAutomounter).DistinctBy(m => m.Device, StringComparer.Ordinal).Count();

    private Mount[] Above(string path) => [.. mounts.Where(m => WithSlash(path).StartsWith(m.Point, StringComparison.Ordinal))];

    private static Mount? Parse(string line) => line.Split(' ') is [var id, var parent, var device, var root, var point, ..]
        ? new(id, parent, device, ParsePath(root), ParsePath(point), line.Contains(" - autofs ", StringComparison.Ordinal))
        : null;

    private static string ParsePath(string field) => WithSlash(field)
        .Replace(@"\040", " ", StringComparison.Ordinal)
        .Replace(@"\011", "\t", StringComparison.Ordinal)
        .Replace(@"\012", "\n", StringComparison.Ordinal)
        .Replace(@"\134", @"\", StringComparison.Ordinal);

    private static string WithSlash(string path) => path.EndsWith('/') ? path : path + '/';
}
