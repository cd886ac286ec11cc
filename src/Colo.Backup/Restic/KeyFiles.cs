using System.Collections.Concurrent;
using System.Security.Cryptography;
using System.Text.Json;
using System.Text.Json.Serialization;
using Org.BouncyCastle.Crypto.Generators;

namespace Colo.Backup.Restic;

/// <summary>Writes and opens the files in keys/, each of which holds a repository's master key under a password. Thread-safe.</summary>
internal sealed class KeyFiles(string passwordFile, TimeProvider time, int costN = KeyFiles.CostN)
{
    /// <summary>restic calibrates similar costs: 32 MiB and about half a second.</summary>
    public const int CostN = 32768, CostR = 8, CostP = 3;

    /// <summary>Limits of 256 MiB and some seconds, because a key file is not authenticated.</summary>
    private const long MaxMemoryCost = 1 << 21, MaxTimeCost = 1 << 24;

    /// <summary>scrypt also allocates 128 * r * p bytes, whatever N is. restic's r is 8. Its p grows with the CPU's speed.</summary>
    private const int MaxR = 64, MaxP = 256;

    /// <summary>Each key file can have a salt of its own. This many keys take about 5 MiB.</summary>
    private const int MaxDerived = 10_000;

    /// <summary>
    /// All repositories of a target have one password, so separate salts would not slow down guessing it. With one salt, reading many
    /// repositories takes one derivation.
    /// </summary>
    private readonly byte[] salt = RandomNumberGenerator.GetBytes(64);

    private readonly ConcurrentDictionary<string, CipherKey> derived = new(StringComparer.Ordinal);
    private readonly Lock deriving = new();

    public byte[] Create(CipherKey master)
    {
        KeyFile file = new("scrypt", costN, CostR, CostP, salt, []) { Created = time.GetUtcNow() };
        byte[] secret = ResticJson.Write(new MasterKey(new(master.K, master.R), master.Encrypt));
        return ResticJson.Write(file with { Data = Derive(file).SealCopy(secret) });
    }

    /// <returns>Null if the file is for another password.</returns>
    /// <exception cref="JsonException">The file is damaged.</exception>
    public CipherKey? TryOpen(byte[] content)
    {
        KeyFile file = ResticJson.Read<KeyFile>(content);
        if (file is not { Kdf: "scrypt", N: > 1, R: > 1 and <= MaxR, P: > 0 and <= MaxP } || !int.IsPow2(file.N)
            || (long)file.N * file.R > MaxMemoryCost || (long)file.N * file.R * file.P > MaxTimeCost)
        {
            throw new JsonException("its scrypt parameters are out of range");
        }

        if (!Derive(file).TryOpen(file.Data))
        {
            return null;
        }

        MasterKey master = ResticJson.Read<MasterKey>(CipherKey.TextOf(file.Data));
        return master is { Encrypt.Length: 32, Mac: { K.Length: 16, R.Length: 16 } }
            ? new([.. master.Encrypt, .. master.Mac.K, .. master.Mac.R])
            : throw new JsonException("its master key has a wrong length");
    }

    private CipherKey Derive(KeyFile file)
    {
        byte[] password = SecretFile.Read(passwordFile).RevealBytes();
        string inputs = $"{BlobId.Of(password)} {BlobId.Of(file.Salt)} {file.N} {file.R} {file.P}";
        if (derived.TryGetValue(inputs, out CipherKey? known))
        {
            return known;
        }

        // One derivation at a time also limits the memory.
        lock (deriving)
        {
            if (derived.Count >= MaxDerived)
            {
                derived.Clear();
            }

            return derived.GetOrAdd(inputs, _ => new(SCrypt.Generate(password, file.Salt, file.N, file.R, file.P, CipherKey.Bytes)));
        }
    }

    private sealed record KeyFile(string Kdf, [property: JsonPropertyName("N")] int N, int R, int P, byte[] Salt, byte[] Data)
    {
        public DateTimeOffset Created { get; init; }

        public string Username { get; init; } = "colo-backup";
    }

    private sealed record MasterKey(MacKey Mac, byte[] Encrypt);

    private sealed record MacKey(byte[] K, byte[] R);
}
