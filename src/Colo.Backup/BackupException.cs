using Colo.Contracts;

namespace Colo.Backup;

/// <summary>The names are part of the API. They appear in the status of a snapshot.</summary>
internal enum FailureReason
{
    WrongPassword,
    AccessDenied,
    ClockSkew,
    ObjectArchived,
    NoSuchBucket,
    NotMounted,
    StoreUnavailable,
    StoreFull,
    DamagedRepository,
    MixedRepository,
    RepositoryLocked,
    NoSuchBackup,
    OtherNamespace,
    SourceUnavailable,
    UnreadableBlocks,
    VolumeTooLarge,
    PromotedElsewhere,
    InvalidTarget,
    InternalError,
}

/// <summary>A failure that is shown to the user. Its message contains no secret.</summary>
internal sealed class BackupException(FailureReason reason, string message) : Exception(message)
{
    private const int MaxMessageLength = 600;

    public FailureReason Reason { get; } = reason;

    /// <summary>One file cannot be used, and the others may be.</summary>
    public bool IsBadFile => Reason is FailureReason.DamagedRepository or FailureReason.MixedRepository;

    /// <summary>The message of <see cref="Damaged"/> without its advice.</summary>
    public string? Damage { get; private init; }

    public static BackupException Damaged(string what) =>
        new(
            FailureReason.DamagedRepository,
            $"{what}. Run `backup repair` of kubectl colo or coloctl local. Never run `restic repair snapshots`, which destroys backups")
        {
            Damage = what,
        };

    /// <summary>A file matches its name, but has another key. It is intact, so nothing may delete it.</summary>
    public static BackupException Mixed(string repository) => new(
        FailureReason.MixedRepository, $"{repository} has the files of two repositories. See 'Undelete a repository' in the manual");

    /// <summary>It does not name the owner, because a tenant reads it.</summary>
    public static BackupException OtherNamespace(string what, string asker) =>
        new(FailureReason.OtherNamespace, $"{what} was not made in the namespace {asker}");

    public static BackupFailure Describe(Exception e) => new()
    {
        Reason = (e is BackupException known ? known.Reason : FailureReason.InternalError).ToString(),
        Message = Printable.Of(e.Message, MaxMessageLength),
    };
}
