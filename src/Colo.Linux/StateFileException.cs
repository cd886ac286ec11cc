namespace Colo.Linux;

public enum StateFileError
{
    Io,

    Torn,

    WrongKind,

    UnknownVersion,

    RolledBack,
}

/// <summary>A state file is invalid or cannot be accessed. An invalid file is never repaired or overwritten automatically.</summary>
public sealed class StateFileException(StateFileError error, string path, string cause, Exception? inner = null)
    : IOException($"{path}: {cause}", inner)
{
    public StateFileError Error { get; } = error;

    public string Path { get; } = path;

    public bool IsNoSpace => InnerException?.HResult is Native.Errno.ENOSPC or Native.Errno.EDQUOT;
}
