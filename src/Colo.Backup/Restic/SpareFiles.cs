using System.Security.Cryptography;
using Colo.Backup.Stores;

namespace Colo.Backup.Restic;

/// <summary>Keeps a second copy of the key file and the config, because the loss of either would cost all backups of a volume.</summary>
/// <remarks>A second file in keys/ would keep a former password valid after `restic key passwd`.</remarks>
internal static class SpareFiles
{
    /// <summary>No repository can have this name.</summary>
    public const string Folder = "_spare";

    /// <summary>Rewrites whichever copy is damaged or missing, and deletes the copies of former keys.</summary>
    public static async Task RenewAsync(IObjectStore store, Repository repository, CancellationToken token)
    {
        string path = repository.Path;
        if (repository.Defect is not null)
        {
            await WriteAsync($"{path}/{Repository.Keys}/{repository.KeyName}", repository.KeyFile);
            await WriteAsync($"{path}/{Repository.Config}", repository.ConfigFile);
        }

        List<StoredFile> spares = (await store.ListAsync($"{path}/{Folder}", recursive: false, token)).Files;
        (string, byte[])[] wanted = [(repository.KeyName, repository.KeyFile), (Repository.Config, repository.ConfigFile)];
        foreach ((string name, byte[] content) in wanted)
        {
            byte[] spare = new byte[content.Length];
            if (!spares.Exists(file => file.Name == name && file.LengthBytes == content.Length)
                || !await store.TryReadAsync($"{path}/{Folder}/{name}", 0, spare, token) || !spare.AsSpan().SequenceEqual(content))
            {
                await WriteAsync($"{path}/{Folder}/{name}", content);
            }
        }

        foreach (StoredFile former in spares.Where(file => BlobId.IsName(file.Name) && file.Name != repository.KeyName))
        {
            await repository.DeleteAsync(Folder, former.Name, token);
        }

        Task WriteAsync(string file, byte[] content) => store.WriteAsync(file, content, SHA256.HashData(content), token);
    }
}
