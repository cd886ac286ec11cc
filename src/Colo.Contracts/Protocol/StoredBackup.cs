namespace Colo.Contracts;

public sealed partial class StoredBackup
{
    /// <summary>The first part of the repositories of `coloctl local`, whose backups have no namespace in their tags.</summary>
    public const string LocalNamespace = "local";

    public DateTimeOffset? DeletedAt => TimeOrNull(DeletedUnixMilliseconds);

    public DateTimeOffset? PurgeAt => TimeOrNull(PurgeUnixMilliseconds);

    /// <summary>The namespace that owns a backup. Its tags are authenticated, but any writer of the bucket can choose its path.</summary>
    public static string OwnerOf(BackupTags? tags) => tags is { Namespace.Length: > 0 } ? tags.Namespace : LocalNamespace;

    /// <summary>The namespace that a reference or a repository claims to belong to.</summary>
    public static string NamespaceIn(string path) => path.Split('/')[0];

    public static string RepositoryIn(string reference) => reference[..Math.Max(0, reference.LastIndexOf('/'))];

    /// <param name="asker">A namespace. Empty stands for the holder of the password, who may use every backup.</param>
    public bool BelongsTo(string asker) => asker.Length == 0 || OwnerOf(Tags) == asker;

    private static DateTimeOffset? TimeOrNull(long unixMilliseconds) =>
        unixMilliseconds > 0 ? DateTimeOffset.FromUnixTimeSeconds(unixMilliseconds / 1000) : null;
}
