namespace Colo.Backup.Restic;

/// <param name="Name">restic's ID of the backup.</param>
internal sealed record BackupReference(string Repository, string Name)
{
    public static BackupReference? TryParse(string text) =>
        text.LastIndexOf('/') is > 0 and int slash && Repositories.IsPath(text[..slash]) && BlobId.IsName(text[(slash + 1)..])
            ? new(text[..slash], text[(slash + 1)..])
            : null;

    public override string ToString() => $"{Repository}/{Name}";
}
