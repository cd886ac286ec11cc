using Colo.Blocks;

namespace Colo.Replication;

/// <summary>The seven errors, numbered as in QEMU's docs/block-replication.txt.</summary>
public enum ReplicationError
{
    /// <summary>I/O on the primary disk failed. The guest gets the error.</summary>
    PrimaryDisk = 1,

    /// <summary>A write could not be forwarded. The primary becomes degraded.</summary>
    Forward = 2,

    /// <summary>The old content could not be saved before a write. That write did not happen.</summary>
    Backup = 3,

    SecondaryDisk = 4,

    /// <summary>I/O on the active disk failed. The secondary VM gets the error.</summary>
    ActiveDisk = 5,

    MakeEmpty = 6,

    FailoverCommit = 7,
}

public sealed record LatchedError(ReplicationError Number, BlockStatus Status, string Message, DateTimeOffset When)
{
    public override string ToString() => $"error {(int)Number} ({Number}): {Message}";
}
