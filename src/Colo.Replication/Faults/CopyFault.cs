using Colo.Linux;

namespace Colo.Replication;

public enum CopyFaultKind
{
    Other,
    DiskHung,
    Unconfirmed,
    InterruptedFlush,
    OlderCopy,
    NeverFilled,
    NoCheckpoint,

    /// <summary>Its pool was too full to open it. Its files are intact.</summary>
    NoSpace,
}

/// <summary>Why a copy cannot serve. Code decides by the kind. The message is only for users.</summary>
public sealed record CopyFault(string Message, CopyFaultKind Kind = CopyFaultKind.Other)
{
    internal static readonly CopyFault DiskHung = new("its disk does not answer", CopyFaultKind.DiskHung);

    internal static readonly CopyFault MissesWrites =
        new("the disk lost power or failed a flush, and may lack acknowledged writes that the other copy has");

    internal static readonly CopyFault InterruptedFlush =
        new("the agent died in a flush that may have failed, and the other copy is not attached yet", CopyFaultKind.InterruptedFlush);

    internal static readonly CopyFault Unconfirmed =
        new("the node has rebooted, and the other copy has not confirmed yet that this one is current", CopyFaultKind.Unconfirmed);

    internal static readonly CopyFault OlderCopy = new(
        "this is an older copy: it never had the data that was last in sync on both nodes. "
        + "Was another pool mounted here meanwhile, or a backup restored? "
        + "If no better copy is left, write the volume's UID into the file accept-disk beside the disk, and restart the agent",
        CopyFaultKind.OlderCopy);

    internal static readonly CopyFault NeverFilled = new(
        "this copy was never filled. To use it anyway, write the volume's UID into the file accept-disk and restart the agent",
        CopyFaultKind.NeverFilled);

    internal static readonly CopyFault NoCheckpoint =
        new("it holds no last checkpoint. Only LatestWrite is available", CopyFaultKind.NoCheckpoint);

    internal static CopyFault Of(Exception error) => (error as ReplicationException)?.CopyFault
        ?? new(error.Message, LacksSpace(error) ? CopyFaultKind.NoSpace : CopyFaultKind.Other);

    private static bool LacksSpace(Exception? error) =>
        error is StateFileException { IsNoSpace: true } or FileOpenException { Error: FileOpenError.NoSpace }
        || (error is not null && LacksSpace(error.InnerException));
}
