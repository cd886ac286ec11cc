using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text.Json;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Restic;

/// <summary>Finds, opens and creates the repositories of the target. Thread-safe.</summary>
internal sealed class Repositories(IObjectStore store, KeyFiles keys)
{
    private const int MaxDepth = 3;

    /// <summary>With the ID, a reference then has at most 200 characters.</summary>
    private const int MaxPathLength = 135;

    private const int Version = 2;
    private const int MaxKeyOrConfigBytes = 64 << 10;

    /// <summary>Each can cost a key derivation. restic tries as many.</summary>
    private const int MaxKeyFiles = 20;

    /// <summary>Only `restic backup` uses it, to cut files. It must be irreducible and of degree 53.</summary>
    private const string ChunkerPolynomial = "3da3358b4dc173";

    private static readonly TimeSpan ProbeInterval = TimeSpan.FromSeconds(5);

    private readonly ConcurrentDictionary<string, SemaphoreSlim> writers = new(StringComparer.Ordinal);

    public TargetUse Use { get; } = new();

    public DamageNotes Notes => LazyInitializer.EnsureInitialized(ref field, () => new(store, Use));

    public IndexCache Indexes { get; } = new();

    public static bool IsPath(string path) => path.Length <= MaxPathLength && path.Split('/') is { Length: <= MaxDepth } parts
        && parts.All(part => part.Length > 0 && part.All(c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-'));

    /// <summary>Runs the uploads and prunes of a repository one after the other.</summary>
    public async Task<T> AsOnlyWriterAsync<T>(string path, Func<Task<T>> write, CancellationToken token)
    {
        SemaphoreSlim writer = writers.GetOrAdd(path, _ => new(1, 1));
        while (!await writer.WaitAsync(ProbeInterval, token))
        {
            // restic hangs with a filesystem that hangs. Those who wait for its prune then fail with that reason.
            await store.FreeBytesAsync(token);
        }

        using SemaphoreHold hold = new(writer);
        return await write();
    }

    /// <summary>Returns the sorted paths of the repositories at or below a folder, beginning with <paramref name="first"/>.</summary>
    public async IAsyncEnumerable<string> FindAsync(string folder, string first, [EnumeratorCancellation] CancellationToken token)
    {
        Listing listing = await store.ListAsync(folder, recursive: false, token);
        if (folder.Length > 0 && (listing.Files.Exists(IsConfig) || HasSpares(listing)))
        {
            yield return folder;
            yield break;
        }

        foreach (string path in listing.Folders.Select(name => (folder.Length > 0 ? $"{folder}/{name}" : name) + "/")
            .Where(path => string.CompareOrdinal(path, first + "/") >= 0 || first.StartsWith(path, StringComparison.Ordinal))
            .Order(StringComparer.Ordinal).Select(path => path[..^1]).Where(IsPath))
        {
            await foreach (string found in FindAsync(path, first, token))
            {
                yield return found;
            }
        }
    }

    /// <returns>Null if there is no repository yet.</returns>
    public async Task<Repository?> TryOpenAsync(string path, CancellationToken token)
    {
        Listing top = await store.ListAsync(path, recursive: false, token);
        if (!top.Files.Exists(IsConfig) && !top.Folders.Intersect([Repository.Snapshots, Repository.Indexes], StringComparer.Ordinal).Any())
        {
            return null;
        }

        try
        {
            return await OpenAsync(path, (path, top), $"{path}/{Repository.Keys}", token);
        }
        catch (BackupException e) when (e.Reason is FailureReason.DamagedRepository or FailureReason.WrongPassword && HasSpares(top))
        {
            string spares = $"{path}/{SpareFiles.Folder}";
            Repository repository = await OpenAsync(path, (spares, await store.ListAsync(spares, recursive: false, token)), spares, token);

            // If only files of other passwords are left, this key was removed on purpose.
            if (e.Reason == FailureReason.WrongPassword
                && !(await repository.ListAsync(Repository.Keys, token)).Exists(file => file.Name == repository.KeyName))
            {
                throw;
            }

            repository.Defect = e.Damage ?? $"{path}/{Repository.Keys} has no usable key file";
            return repository;
        }
    }

    public async Task<Repository> OpenOrCreateAsync(string path, CancellationToken token)
    {
        if (await TryOpenAsync(path, token) is { } existing)
        {
            return existing;
        }

        await RequireTargetPasswordAsync(path, token);

        // An interrupted creation has left its key.
        Repository created =
            await TryUnlockAsync(path, $"{path}/{Repository.Keys}", config: null, token) ?? await CreateKeyAsync(path, token);
        byte[] config = created.Key.SealCopy(ResticJson.Write(
            new Config(Version, RandomNumberGenerator.GetHexString(BlobId.Digits, lowercase: true), ChunkerPolynomial)));
        await store.WriteAsync($"{path}/{Repository.Config}", config, SHA256.HashData(config), token);
        return new(store, Notes, path, created.Key) { KeyFile = created.KeyFile, ConfigFile = config };
    }

    public Task RenewSparesAsync(Repository repository, CancellationToken token) => SpareFiles.RenewAsync(store, repository, token);

    private static bool IsConfig(StoredFile file) => file.Name == Repository.Config;

    private static bool HasSpares(Listing top) => top.Folders.Contains(SpareFiles.Folder, StringComparer.Ordinal);

    private async Task<Repository> OpenAsync(string path, (string Path, Listing Listing) folder, string keyFolder, CancellationToken token)
    {
        byte[] config = folder.Listing.Files.Find(IsConfig) is { Name: not null } file
            ? await ReadAsync(folder.Path, file, token)
            : throw BackupException.Damaged($"{folder.Path}/{Repository.Config} is missing");
        Repository repository =
            await TryUnlockAsync(path, keyFolder, config, token) ?? throw BackupException.Damaged($"{path} has no key file");
        int version = ResticJson.Read<Config>(CipherKey.TextOf(config)).Version;
        return version == Version
            ? repository
            : throw new BackupException(FailureReason.InvalidTarget, $"{path} has restic's format {version}, but must have {Version}");
    }

    /// <summary>One repository that opens is enough, because those of deleted volumes may keep a former password.</summary>
    private async Task RequireTargetPasswordAsync(string path, CancellationToken token)
    {
        bool isRejected = false;

        // The repositories at another depth belong to a target with a longer prefix.
        await foreach (string other in FindAsync("", "", token).Where(other => other.AsSpan().Count('/') == path.AsSpan().Count('/')))
        {
            try
            {
                if ((await store.ListAsync($"{other}/{Repository.Snapshots}", recursive: false, token)).Files.Count > 0
                    && await TryOpenAsync(other, token) is not null)
                {
                    return;
                }
            }
            catch (BackupException e) when (e.Reason != FailureReason.StoreUnavailable)
            {
                isRejected |= e.Reason == FailureReason.WrongPassword;
            }
        }

        if (isRejected)
        {
            throw new BackupException(
                FailureReason.WrongPassword,
                "the password opens none of the backups in the target. Correct it, or use another prefix or directory for a new password");
        }
    }

    private async Task<Repository> CreateKeyAsync(string path, CancellationToken token)
    {
        CipherKey master = new(RandomNumberGenerator.GetBytes(CipherKey.Bytes));
        Repository created = new(store, Notes, path, master) { KeyFile = keys.Create(master) };
        await created.WriteAsync(Repository.Keys, created.KeyFile, token);
        if ((await created.ListAsync(Repository.Keys, token)).Exists(file => file.Name != created.KeyName))
        {
            await created.DeleteAsync(Repository.Keys, created.KeyName, token);
            throw new BackupException(FailureReason.RepositoryLocked, $"another process is creating {path}");
        }

        return created;
    }

    /// <summary>Tries the oldest key file first, so files that are added later cost nothing and cannot hide it.</summary>
    /// <param name="config">The key must open it, and decrypts it in place. Null if the repository has none yet.</param>
    /// <returns>Null if there is no key file.</returns>
    private async Task<Repository?> TryUnlockAsync(string path, string folder, byte[]? config, CancellationToken token)
    {
        byte[] stored = [.. config ?? []];
        List<StoredFile> files = (await store.ListAsync(folder, recursive: false, token)).Files.FindAll(file => BlobId.IsName(file.Name));
        BackupException? wrongKey = null, wrongPassword = null, badFile = null;
        foreach (StoredFile file in files.OrderBy(file => file.Written).Take(MaxKeyFiles))
        {
            try
            {
                byte[] content = await ReadAsync(folder, file, token);
                if (BlobId.Of(content).ToString() != file.Name)
                {
                    throw new JsonException("its hash differs");
                }

                if (keys.TryOpen(content) is not { } key)
                {
                    wrongPassword = new(FailureReason.WrongPassword, $"the password does not open the repository {path}");
                }
                else if (config is null || key.TryOpen(config))
                {
                    return new(store, Notes, path, key) { KeyFile = content, ConfigFile = stored };
                }
                else
                {
                    wrongKey = BackupException.Damaged($"{path}/{Repository.Config} cannot be decrypted");
                }
            }
            catch (JsonException e)
            {
                badFile ??= BackupException.Damaged($"{folder}/{file.Name} is not a valid key file: {e.Message}");
            }
            catch (BackupException e) when (e.Reason is FailureReason.DamagedRepository or FailureReason.AccessDenied)
            {
                badFile ??= e;
            }
        }

        return files.Count == 0 ? null
            : files.Count > MaxKeyFiles ? throw new BackupException(
                FailureReason.DamagedRepository, $"{folder} has {files.Count} files, and none of the oldest {MaxKeyFiles} opens it")
            : throw (wrongKey ?? wrongPassword ?? badFile)!;
    }

    private async Task<byte[]> ReadAsync(string folder, StoredFile file, CancellationToken token)
    {
        byte[] content = new byte[Math.Min(file.LengthBytes, MaxKeyOrConfigBytes)];
        return await store.TryReadAsync($"{folder}/{file.Name}", 0, content, token)
            ? content
            : throw BackupException.Damaged($"{folder}/{file.Name} is empty or has vanished");
    }

    private sealed record Config(int Version, string Id, string ChunkerPolynomial);
}
