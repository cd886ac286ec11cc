namespace Colo.Linux;

public enum FileOpenError
{
    Other,
    NotFound,
    AlreadyExists,
    AccessDenied,

    Locked,

    /// <summary>The kernel itself uses the block device (mounted, swap, another exclusive opener).</summary>
    Busy,

    NotADisk,

    DirectIoUnsupported,

    BadLength,

    NoSpace,
}

public sealed class FileOpenException(FileOpenError error, string path, string cause) : IOException($"{path}: {cause}")
{
    public FileOpenError Error { get; } = error;

    public string Path { get; } = path;
}
