using System.Collections.Concurrent;
using System.Globalization;
using Colo.Backup.Stores;
using Colo.Contracts;
using Google.Protobuf.Reflection;

namespace Colo.Backup.Restic;

/// <summary>A complete backup. restic calls it a snapshot.</summary>
internal sealed record BackupFile(string Name, BlobId Tree, StoredBackup Stored);

/// <summary>Reads and writes the files in snapshots/. Their tags are NAME=VALUE, and describe the backup. Thread-safe.</summary>
internal sealed class BackupFiles
{
    private const string IdTag = "snapshot-id", SizeTag = "size", StoredTag = "stored", CompletedTag = "completed";

    /// <summary>About 30 MiB.</summary>
    private const int MaxCached = 30_000;

    /// <summary>A file never changes. Null stands for a snapshot that another program has made.</summary>
    private readonly ConcurrentDictionary<string, BackupFile?> cache = new(StringComparer.Ordinal);

    public static IList<FieldDescriptor> TagFields => BackupTags.Descriptor.Fields.InFieldNumberOrder();

    public static async Task<BackupFile> WriteAsync(Repository repository, BlobId tree, StoredBackup backup, CancellationToken token)
    {
        SnapshotFile file = new(DateTimeOffset.FromUnixTimeMilliseconds(backup.Snapshot.TimeUnixMilliseconds), tree.ToString())
        {
            Paths = ["/" + DiskContent.FileName],

            // restic's retention rules group by host, so it must not vary within a repository.
            Hostname = "colo",
            Tags =
            [
                $"{IdTag}={backup.Snapshot.Id}", $"{SizeTag}={backup.Snapshot.SizeBytes}",
                $"{StoredTag}={backup.StoredBytes}", $"{CompletedTag}={backup.CompletedUnixMilliseconds}",
                .. TagFields.Where(field => field.Accessor.GetValue(backup.Tags) is not "")
                    .Select(field => $"{TagOf(field)}={field.Accessor.GetValue(backup.Tags)}"),
            ],
        };
        BlobId id = await repository.WriteAsync(Repository.Snapshots, repository.SealDocument(ResticJson.Write(file)), token);
        return Parse(repository, id.ToString(), file)!;
    }

    /// <summary>Returns the backups, the oldest first.</summary>
    /// <param name="damaged">Receives the failure for each file that is left out because it is damaged.</param>
    public async Task<List<BackupFile>> ListAsync(Repository repository, Action<BackupException>? damaged, CancellationToken token)
    {
        ConcurrentBag<BackupFile?> found = [];
        ParallelOptions parallel = new() { MaxDegreeOfParallelism = Repository.ParallelReads, CancellationToken = token };
        await Parallel.ForEachAsync(await repository.ListAsync(Repository.Snapshots, token), parallel, async (file, reading) =>
        {
            try
            {
                found.Add(await TryReadAsync(repository, file, reading));
            }
            catch (BackupException e) when (e.Reason == FailureReason.DamagedRepository)
            {
                damaged?.Invoke(e);
            }
        });
        return [.. found.OfType<BackupFile>().OrderBy(OrderOf, StringComparer.Ordinal)];
    }

    public static string OrderOf(BackupFile backup) => $"{backup.Stored.Snapshot.TimeUnixMilliseconds:D15}{backup.Name}";

    /// <returns>Null if the file has been deleted, or is not one of our backups.</returns>
    public async Task<BackupFile?> TryReadAsync(Repository repository, StoredFile file, CancellationToken token)
    {
        string reference = $"{repository.Path}/{file.Name}";
        if (!cache.TryGetValue(reference, out BackupFile? backup)
            && await repository.TryReadDocumentAsync(Repository.Snapshots, file, ResticJson.Read<SnapshotFile>, token) is { } read)
        {
            if (cache.Count >= MaxCached)
            {
                cache.Clear();
            }

            cache[reference] = backup = Parse(repository, file.Name, read);
        }

        return backup;
    }

    private static string TagOf(FieldDescriptor field) => field.Name.Replace('_', '-');

    private static BackupFile? Parse(Repository repository, string name, SnapshotFile file)
    {
        string Text(string tag) =>
            file.Tags?.FirstOrDefault(t => t.StartsWith(tag + "=", StringComparison.Ordinal))?[(tag.Length + 1)..] ?? "";
        long Number(string tag) => long.TryParse(Text(tag), NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : 0;

        StoredBackup backup = new()
        {
            Reference = $"{repository.Path}/{name}",
            Snapshot = new() { Id = Text(IdTag), SizeBytes = Number(SizeTag), TimeUnixMilliseconds = file.Time.ToUnixTimeMilliseconds() },
            Tags = new(),
            StoredBytes = Number(StoredTag),
            CompletedUnixMilliseconds = Number(CompletedTag),
        };
        foreach (FieldDescriptor field in TagFields)
        {
            field.Accessor.SetValue(backup.Tags, Text(TagOf(field)));
        }

        return backup.Snapshot is { IsValid: true, SizeBytes: > 0 and <= DiskContent.MaxSizeBytes } && BlobId.IsName(file.Tree)
            ? new(name, BlobId.Parse(file.Tree), backup)
            : null;
    }

    private sealed record SnapshotFile(DateTimeOffset Time, string Tree)
    {
        public string[]? Paths { get; init; }

        public string? Hostname { get; init; }

        public string[]? Tags { get; init; }
    }
}
