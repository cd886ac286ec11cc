using System.Security.Cryptography;

namespace Colo.Contracts;

/// <summary>A VM's definition that only the author of a request can read.</summary>
public sealed record SealedDefinition
{
    /// <summary>
    /// Request on a snapshot. Reads the definition of its VM. The value is a public key (P-256, as SubjectPublicKeyInfo in Base64). The
    /// answer is in <c>status.sealedDefinition</c>, encrypted for that key.
    /// </summary>
    public const string RequestAnnotation = "colo.dev/read-definition";

    /// <summary>A key has 124 characters.</summary>
    public const int MaxRequestLength = 128;

    /// <summary>Value of the annotation.</summary>
    public string Request { get; init; } = "";

    /// <summary>Public key that the operator has created for this answer.</summary>
    public string? Sender { get; init; }

    /// <summary>The encrypted definition in Base64.</summary>
    public string? Content { get; init; }

    /// <summary>Why there is no content.</summary>
    public string? Message { get; init; }
}

/// <summary>A key pair for one request or one answer. The two agree on a key for AES-GCM, which encrypts one message.</summary>
public sealed class DefinitionKey : IDisposable
{
    private const int TagBytes = 16, NonceBytes = 12;

    private readonly ECDiffieHellman own = ECDiffieHellman.Create(ECCurve.NamedCurves.nistP256);

    public string Public => Convert.ToBase64String(own.ExportSubjectPublicKeyInfo());

    /// <param name="definition">An encoded <see cref="VmDefinition"/>.</param>
    public static SealedDefinition Seal(string request, string definition)
    {
        using DefinitionKey sender = new();
        using AesGcm? cipher = sender.CipherFor(request);
        if (cipher is null)
        {
            return new() { Request = request, Message = $"the annotation {SealedDefinition.RequestAnnotation} is no public key for P-256" };
        }

        byte[] plain = Convert.FromBase64String(definition);
        byte[] content = new byte[TagBytes + plain.Length];
        cipher.Encrypt(new byte[NonceBytes], plain, content.AsSpan(TagBytes), content.AsSpan(0, TagBytes));
        return new() { Request = request, Sender = sender.Public, Content = Convert.ToBase64String(content) };
    }

    /// <returns>Null if the answer has no content for this key.</returns>
    public string? Open(SealedDefinition answer)
    {
        using AesGcm? cipher = CipherFor(answer.Sender ?? "");
        try
        {
            if (cipher is null || Convert.FromBase64String(answer.Content ?? "") is not { Length: > TagBytes } content)
            {
                return null;
            }

            byte[] plain = new byte[content.Length - TagBytes];
            cipher.Decrypt(new byte[NonceBytes], content.AsSpan(TagBytes), content.AsSpan(0, TagBytes), plain);
            return Convert.ToBase64String(plain);
        }
        catch (Exception e) when (e is FormatException or CryptographicException)
        {
            return null;
        }
    }

    public void Dispose() => own.Dispose();

    /// <summary>Each answer has a new sender and so a new key. That is why the nonce can be constant.</summary>
    private AesGcm? CipherFor(string peer)
    {
        try
        {
            using ECDiffieHellman other = ECDiffieHellman.Create();
            other.ImportSubjectPublicKeyInfo(Convert.FromBase64String(peer), out _);
            using ECDiffieHellmanPublicKey key = other.PublicKey;
            return new(own.DeriveKeyFromHash(key, HashAlgorithmName.SHA256), TagBytes);
        }
        catch (Exception e) when (e is FormatException or CryptographicException or ArgumentException or PlatformNotSupportedException)
        {
            return null;
        }
    }
}
