namespace Colo.PowerCut.Tests;

public enum ChangeKind
{
    Write,
    Zero,

    /// <summary>The file's length becomes Offset.</summary>
    SetLength,
}

/// <summary>
/// A change of a file's content. Any of its sectors may be on disk once it begins. It is durable after a sync that began after it had
/// ended.
/// </summary>
public sealed record FileChange(ChangeKind Kind, long Offset, long Length, byte[] Data, int Begin, int End)
{
    public int DurableFrom { get; set; } = SystemCall.Never;
}

/// <summary>A file or directory, whatever its names are.</summary>
public sealed class Inode(int number, bool isDirectory)
{
    public int Number { get; } = number;

    public bool IsDirectory { get; } = isDirectory;

    public List<FileChange> Changes { get; } = [];

    /// <summary>When its content was last changed, as the recorded process itself saw it (statx), by step.</summary>
    public List<(int Step, long Nanoseconds)> ChangedTimes { get; } = [];
}

/// <summary>The target of a name from some step on. Null if the name was removed.</summary>
public sealed record NameVersion(Inode? Target, int Begin, int End)
{
    public int DurableFrom { get; set; } = SystemCall.Never;
}

/// <summary>A step at which a sync began or succeeded.</summary>
public sealed record FlushPoint(int Step, bool IsEnd, string Path);
