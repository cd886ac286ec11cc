using System.Collections.Concurrent;
using System.Globalization;
using System.Text.Json.Serialization;
using Colo.Backup.Stores;
using Colo.Contracts;
using Google.Protobuf.Reflection;

namespace Colo.Backup.Restic;

/// <summary>A stored backup. restic calls it a snapshot.</summary>
internal sealed record BackupFile(string Name, BlobId Tree, StoredBackup Stored)
{
    /// <summary>A former release has stored the definition of the VM in a tag, instead of in the tree.</summary>
    public bool HasDefinitionTag { get; init; }

    public bool HasSplitBlocks { get; init; }
}

/// <summary>Reads and writes the files in snapshots/. Their tags are NAME=VALUE, and describe the backup. Thread-safe.</summary>
internal sealed class BackupFiles
{
    private const string IdTag = "snapshot-id", SizeTag = "size", StoredTag = "stored", CompletedTag = "completed";
    private const string DefinitionTag = "vm-definition";

    /// <summary>A backup with gaps has the first instead of <see cref="IdTag"/>. So a release that knows no gaps ignores it.</summary>
    private const string IncompleteIdTag = "incomplete-snapshot-id", GapTag = "unreadable";

    /// <summary>About 30 MiB.</summary>
    private const int MaxCached = 30_000;

    private const int RecentFiles = 16;

    /// <summary>The difference of clocks that S3 accepts.</summary>
    private static readonly TimeSpan MaxWriteDelay = TimeSpan.FromMinutes(15);

    /// <summary>A file never changes. Null stands for a snapshot that another program has made.</summary>
    private readonly ConcurrentDictionary<string, BackupFile?> cache = new(StringComparer.Ordinal);

    public static IList<FieldDescriptor> TagFields => BackupTags.Descriptor.Fields.InFieldNumberOrder();

    public static async Task<BackupFile> WriteAsync(
        Repository repository, DiskContent content, StoredBackup backup, CancellationToken token)
    {
        bool hasGaps = backup.Unreadable is not null;
        SnapshotFile file = new(DateTimeOffset.FromUnixTimeMilliseconds(backup.Snapshot.TimeUnixMilliseconds), content.Tree.ToString())
        {
            Paths = ["/" + DiskContent.FileName(hasGaps)],

            // restic's retention rules group by host, so it must not vary within a repository.
            Hostname = "colo",
            SplitBlocks = content.Layout.HasSplit ? content.Layout.ToText() : null,
            Tags =
            [
                $"{(hasGaps ? IncompleteIdTag : IdTag)}={backup.Snapshot.Id}", $"{SizeTag}={backup.Snapshot.SizeBytes}",
                $"{StoredTag}={backup.StoredBytes}", $"{CompletedTag}={backup.CompletedUnixMilliseconds}",
                .. TagFields.Where(field => field.Accessor.GetValue(backup.Tags) is not "")
                    .Select(field => $"{TagOf(field)}={field.Accessor.GetValue(backup.Tags)}"),
                .. Gaps.Of(backup).Select(gap => $"{GapTag}={Gaps.ToText(gap)}"),
            ],
        };
        BlobId id = await repository.WriteAsync(Repository.Snapshots, repository.SealDocument(ResticJson.Write(file)), token);
        return Parse(repository, id.ToString(), file)!;
    }

    public static async Task<string> ReadDefinitionTagAsync(Repository repository, BackupFile backup, CancellationToken token) =>
        (await TryReadWholeAsync(repository, backup, token))?.Tag(DefinitionTag) ?? "";

    /// <summary>Returns a backup's layout for a disk of this size. It needs no tree, so a lost tree can be made again.</summary>
    /// <param name="backup">If it is null or cannot be read, no block is split.</param>
    public static async Task<BlobLayout> ReadLayoutAsync(Repository repository, BackupFile? backup, long sizeBytes, CancellationToken token)
    {
        try
        {
            return backup is { HasSplitBlocks: true } && await TryReadWholeAsync(repository, backup, token) is { } file
                ? BlobLayout.Parse(file.SplitBlocks, backup.Stored.Snapshot.SizeBytes).Resize(sizeBytes)
                : new(sizeBytes, []);
        }
        catch (Exception e) when (e is FormatException or BackupException { IsBadFile: true })
        {
            return new(sizeBytes, []);
        }
    }

    /// <returns>Null if there is no such backup.</returns>
    public async Task<BackupFile?> TryFindAsync(Repository repository, string name, CancellationToken token) =>
        (await repository.ListAsync(Repository.Snapshots, token)).Find(file => file.Name == name) is { Name: not null } found
            ? await TryReadAsync(repository, found, token)
            : null;

    /// <summary>Also returns a forgotten backup that this process has read. Its tree exists until a prune.</summary>
    public async Task<BackupFile?> TryRecallAsync(Repository repository, string name, CancellationToken token) =>
        cache.GetValueOrDefault($"{repository.Path}/{name}") ?? await TryFindAsync(repository, name, token);

    /// <summary>Returns the backups, the oldest first.</summary>
    /// <param name="damaged">Receives the failure for each file that is left out because it is damaged.</param>
    public async Task<List<BackupFile>> ListAsync(Repository repository, Action<BackupException>? damaged, CancellationToken token) =>
        await ReadAsync(repository, await repository.ListAsync(Repository.Snapshots, token), (_, e) => damaged?.Invoke(e), token);

    /// <summary>Returns at least the newest backups, and all that were completed since a snapshot was taken, oldest first.</summary>
    public async Task<(List<BackupFile> Backups, StoredFile[] Damaged)> ListRecentAsync(
        Repository repository, SnapshotIdentity snapshot, CancellationToken token)
    {
        List<BackupFile> found = [];
        ConcurrentBag<StoredFile> damaged = [];
        List<StoredFile> all = await repository.ListAsync(Repository.Snapshots, token);
        foreach (StoredFile[] batch in all.OrderByDescending(file => file.Written).Chunk(RecentFiles))
        {
            // The files of a copied repository were written in any order.
            List<BackupFile> read = await ReadAsync(repository, batch, (file, _) => damaged.Add(file), token);
            found.AddRange(read);
            long? newest = read.Max(backup => (long?)backup.Stored.CompletedUnixMilliseconds);
            if (newest < snapshot.TimeUnixMilliseconds && newest > (batch[0].Written - MaxWriteDelay).ToUnixTimeMilliseconds())
            {
                break;
            }
        }

        return ([.. found.OrderBy(OrderOf, StringComparer.Ordinal)], [.. damaged]);
    }

    public async Task SetDamagedAsideAsync(Repository repository, IEnumerable<StoredFile> files, CancellationToken token)
    {
        foreach (StoredFile file in files)
        {
            try
            {
                await TryReadAgainAsync(repository, file, token);
            }
            catch (BackupException e) when (e.IsBadFile)
            {
                await repository.SetAsideAsync(Repository.Snapshots, file, token);
            }
        }
    }

    /// <summary>Bypasses the cache, which hides later damage.</summary>
    public Task<BackupFile?> TryReadAgainAsync(Repository repository, StoredFile file, CancellationToken token)
    {
        cache.TryRemove($"{repository.Path}/{file.Name}", out _);
        return TryReadAsync(repository, file, token);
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
                // A standby may still need one of the newer half as its base.
                foreach ((string old, _) in
                    cache.ToArray().OrderBy(each => each.Value?.Stored.CompletedUnixMilliseconds).Take(MaxCached / 2))
                {
                    cache.TryRemove(old, out _);
                }
            }

            cache[reference] = backup = Parse(repository, file.Name, read);
        }

        return backup;
    }

    public async Task<List<BackupFile>> ReadAsync(
        Repository repository, IEnumerable<StoredFile> files, Action<StoredFile, BackupException> damaged, CancellationToken token)
    {
        ConcurrentBag<BackupFile?> found = [];
        await Parallel.ForEachAsync(files, Repository.InParallel(token), async (file, reading) =>
        {
            try
            {
                found.Add(await TryReadAsync(repository, file, reading));
            }
            catch (BackupException e) when (e.IsBadFile)
            {
                damaged(file, e);
            }
        });
        return [.. found.OfType<BackupFile>().OrderBy(OrderOf, StringComparer.Ordinal)];
    }

    /// <summary>Reads the file again, because the cache has no room for layouts and the definitions of VMs.</summary>
    private static async Task<SnapshotFile?> TryReadWholeAsync(Repository repository, BackupFile backup, CancellationToken token) =>
        (await repository.ListAsync(Repository.Snapshots, token)).Find(each => each.Name == backup.Name) is { Name: not null } file
            ? await repository.TryReadDocumentAsync(Repository.Snapshots, file, ResticJson.Read<SnapshotFile>, token)
            : null;

    private static string TagOf(FieldDescriptor field) => field.Name.Replace('_', '-');

    private static BackupFile? Parse(Repository repository, string name, SnapshotFile file)
    {
        string Text(string tag) => file.Tag(tag);
        long Number(string tag) => long.TryParse(Text(tag), NumberStyles.None, CultureInfo.InvariantCulture, out long number) ? number : 0;

        StoredBackup backup = new()
        {
            Reference = $"{repository.Path}/{name}",
            Snapshot = new() { Id = Text(IdTag), SizeBytes = Number(SizeTag), TimeUnixMilliseconds = file.Time.ToUnixTimeMilliseconds() },
            Tags = new(),
            StoredBytes = Number(StoredTag),
            CompletedUnixMilliseconds = Number(CompletedTag),
        };
        if (Text(IncompleteIdTag) is [_, ..] id)
        {
            backup.Snapshot.Id = id;
            backup.Unreadable = Gaps.Describe(file.All(GapTag).DefaultIfEmpty("").Select(text => Gaps.Parse(text, Number(SizeTag))));
        }

        foreach (FieldDescriptor field in TagFields)
        {
            field.Accessor.SetValue(backup.Tags, Text(TagOf(field)));
        }

        return backup.Snapshot is { IsValid: true, SizeBytes: > 0 and <= DiskContent.MaxSizeBytes } && BlobId.IsName(file.Tree)
            ? new(name, BlobId.Parse(file.Tree), backup)
            {
                HasDefinitionTag = Text(DefinitionTag).Length > 0,
                HasSplitBlocks = file.SplitBlocks is not null,
            }
            : null;
    }

    private sealed record SnapshotFile(DateTimeOffset Time, string Tree)
    {
        public string[]? Paths { get; init; }

        public string? Hostname { get; init; }

        public string[]? Tags { get; init; }

        /// <summary>A copy of the tree's field. restic ignores it.</summary>
        [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
        public string? SplitBlocks { get; init; }

        public string Tag(string name) => All(name).FirstOrDefault("");

        public IEnumerable<string> All(string name) =>
            (Tags ?? []).Where(tag => tag.StartsWith(name + "=", StringComparison.Ordinal)).Select(tag => tag[(name.Length + 1)..]);
    }
}
