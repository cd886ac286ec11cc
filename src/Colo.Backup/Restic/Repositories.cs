using System.Collections.Concurrent;
using System.Runtime.CompilerServices;
using System.Security.Cryptography;
using System.Text.Json;
using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>Finds, opens and creates the repositories of the target. Thread-safe.</summary>
internal sealed class Repositories(IObjectStore store, KeyFiles keys)
{
    private const int MaxDepth = 3;

    /// <summary>With the ID, a reference then has at most 200 characters.</summary>
    private const int MaxPathLength = 135;

    private const int Version = 2;
    private const string ConfigFile = "config";
    private const int MaxKeyOrConfigBytes = 64 << 10;

    /// <summary>Each can cost a key derivation. restic tries as many.</summary>
    private const int MaxKeyFiles = 20;

    /// <summary>Only `restic backup` uses it, to cut files. It must be irreducible and of degree 53.</summary>
    private const string ChunkerPolynomial = "3da3358b4dc173";

    private readonly ConcurrentDictionary<string, SemaphoreSlim> writers = new(StringComparer.Ordinal);

    public static bool IsPath(string path) => path.Length <= MaxPathLength && path.Split('/') is { Length: <= MaxDepth } parts
        && parts.All(part => part.Length > 0 && part.All(c => char.IsAsciiLetterLower(c) || char.IsAsciiDigit(c) || c == '-'));

    /// <summary>Runs the uploads and prunes of a repository one after the other.</summary>
    public async Task<T> AsOnlyWriterAsync<T>(string path, Func<Task<T>> write, CancellationToken token)
    {
        SemaphoreSlim writer = writers.GetOrAdd(path, _ => new(1, 1));
        await writer.WaitAsync(token);
        try
        {
            return await write();
        }
        finally
        {
            writer.Release();
        }
    }

    /// <summary>Returns the sorted paths of the repositories at or below a folder, beginning with <paramref name="first"/>.</summary>
    public async IAsyncEnumerable<string> FindAsync(string folder, string first, [EnumeratorCancellation] CancellationToken token)
    {
        Listing listing = await store.ListAsync(folder, recursive: false, token);
        if (folder.Length > 0 && listing.Files.Exists(file => file.Name == ConfigFile))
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
        if (top.Files.Find(file => file.Name == ConfigFile) is not { Name: not null } file)
        {
            return top.Folders.Intersect([Repository.Snapshots, Repository.Indexes], StringComparer.Ordinal).Any()
                ? throw BackupException.Damaged($"{path}/{ConfigFile} is missing")
                : null;
        }

        byte[] config = await ReadAsync(path, file, token);
        Repository repository = await TryUnlockAsync(path, config, token) ?? throw BackupException.Damaged($"{path} has no key file");
        int version = ResticJson.Read<Config>(CipherKey.TextOf(config)).Version;
        return version == Version
            ? repository
            : throw new BackupException(FailureReason.InvalidTarget, $"{path} has restic's format {version}, but must have {Version}");
    }

    public async Task<Repository> OpenOrCreateAsync(string path, CancellationToken token)
    {
        if (await TryOpenAsync(path, token) is { } existing)
        {
            return existing;
        }

        // An interrupted creation has left its key.
        Repository created = await TryUnlockAsync(path, config: null, token) ?? await CreateKeyAsync(path, token);
        byte[] config = created.Key.SealCopy(ResticJson.Write(
            new Config(Version, RandomNumberGenerator.GetHexString(BlobId.Digits, lowercase: true), ChunkerPolynomial)));
        await store.WriteAsync($"{path}/{ConfigFile}", config, SHA256.HashData(config), token);
        return created;
    }

    private async Task<Repository> CreateKeyAsync(string path, CancellationToken token)
    {
        Repository created = new(store, path, new(RandomNumberGenerator.GetBytes(CipherKey.Bytes)));
        string name = (await created.WriteAsync(Repository.Keys, keys.Create(created.Key), token)).ToString();
        if ((await created.ListAsync(Repository.Keys, token)).Exists(file => file.Name != name))
        {
            await created.DeleteAsync(Repository.Keys, name, token);
            throw new BackupException(FailureReason.RepositoryLocked, $"another process is creating {path}");
        }

        return new(store, path, created.Key) { KeyName = name };
    }

    /// <summary>Tries the oldest key file first, so files that are added later cost nothing and cannot hide it.</summary>
    /// <param name="config">The key must open it, and decrypts it in place. Null if the repository has none yet.</param>
    /// <returns>Null if there is no key file.</returns>
    private async Task<Repository?> TryUnlockAsync(string path, byte[]? config, CancellationToken token)
    {
        string folder = $"{path}/{Repository.Keys}";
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
                    return new(store, path, key) { KeyName = file.Name };
                }
                else
                {
                    wrongKey = BackupException.Damaged($"{path}/{ConfigFile} cannot be decrypted");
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
