using System.Security.Cryptography;
using System.Text;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Restic;

/// <summary>Remembers which sites have taken over a repository, as empty files promotions/TERM-SITE.MAC. restic ignores them.</summary>
/// <remarks>A note keeps VMs from booting, so only a holder of the password can write one. An empty file cannot be damaged.</remarks>
internal sealed class PromotionNotes(IObjectStore store, Repositories repositories)
{
    private const string Folder = "promotions";

    /// <summary>Returns those of the highest term. That costs one request if there are none.</summary>
    public async Task<Promotion[]> ListAsync(string path, CancellationToken token)
    {
        List<StoredFile> files = (await store.ListAsync($"{path}/{Folder}", recursive: false, token)).Files;
        if (files.Count == 0 || await repositories.TryOpenAsync(path, token) is not { } repository)
        {
            return [];
        }

        Promotion[] valid =
        [
            .. from file in files
               let promotion = Promotion.Parse(file.Name.Split('.')[0])
               where promotion != Promotion.None && file.Name == NameOf(repository, promotion)
               select promotion,
        ];
        return [.. valid.Where(promotion => promotion.Term == valid.Max(other => other.Term))];
    }

    /// <summary>
    /// Writes a note and then looks for rivals, because not every store can create a file exclusively. Of two sites at most one wins.
    /// </summary>
    /// <returns>Only the wanted promotion if it has won, and otherwise its rivals.</returns>
    public async Task<Promotion[]> TakeAsync(string path, Promotion wanted, CancellationToken token)
    {
        Promotion[] noted = await ListAsync(path, token);
        if (noted.All(other => other.Term < wanted.Term))
        {
            Repository repository = await repositories.TryOpenAsync(path, token)
                ?? throw new BackupException(FailureReason.NoSuchBackup, $"the target has no repository {path}");
            await store.WriteAsync(PathOf(repository, wanted), Array.Empty<byte>(), SHA256.HashData([]), token);
            noted = await ListAsync(path, token);
        }

        if (noted.Any(other => other != wanted))
        {
            await WithdrawAsync(path, wanted, token);
            return [.. noted.Where(other => other != wanted)];
        }

        return noted;
    }

    public async Task WithdrawAsync(string path, Promotion promotion, CancellationToken token)
    {
        if (await repositories.TryOpenAsync(path, token) is { } repository)
        {
            await store.DeleteAsync(PathOf(repository, promotion), token);
        }
    }

    /// <summary>Throws if another site owns the repository. A promotion that was forced without the target gets its note now.</summary>
    public async Task RequireOwnerAsync(string path, Promotion own, CancellationToken token)
    {
        Promotion[] noted = await ListAsync(path, token);
        if (own.Term > noted.Select(other => other.Term).DefaultIfEmpty().Max() && await repositories.TryOpenAsync(path, token) is not null)
        {
            noted = await TakeAsync(path, own, token);
        }

        if (own.IsSupersededBy(noted))
        {
            throw new BackupException(
                FailureReason.PromotedElsewhere,
                "another cluster has taken over this volume. See 'When the former site returns' in the manual");
        }
    }

    private static string PathOf(Repository repository, Promotion promotion) =>
        $"{repository.Path}/{Folder}/{NameOf(repository, promotion)}";

    /// <summary>The decrypted config has a random ID of 256 bits, and never changes.</summary>
    private static string NameOf(Repository repository, Promotion promotion)
    {
        byte[] config = [.. repository.ConfigFile];
        byte[] mac = repository.Key.TryOpen(config)
            ? HMACSHA256.HashData(CipherKey.TextOf(config), Encoding.UTF8.GetBytes($"{promotion}"))
            : throw BackupException.Damaged($"{repository.Path}/{Repository.Config} cannot be decrypted");
        return $"{promotion}.{Convert.ToHexStringLower(mac.AsSpan(..16))}";
    }
}
