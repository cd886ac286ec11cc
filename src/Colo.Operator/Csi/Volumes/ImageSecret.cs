using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Csi.Volumes;

/// <summary>A Secret with the credentials or the authority of an image's server. No message quotes its values.</summary>
internal sealed record ImageSecret(IReadOnlyDictionary<string, byte[]>? Data)
{
    /// <summary>The values must fit into a request to an agent.</summary>
    private const int MaxBytes = 32 << 10;

    public static ResourceType<ImageSecret> Type { get; } = new("", "v1", "secrets", JsonSerializerOptions.Web) { Kind = "Secret" };

    public SourceSecret For(string url, ObjectKey key, string version)
    {
        string authorization = Text("token") is { } token ? $"Bearer {token}"
            : Text("username") is { } user ? "Basic " + Convert.ToBase64String(Encoding.UTF8.GetBytes($"{user}:{Text("password")}"))
            : "";
        string authorities = Text("ca.crt") ?? "";
        string? fault = authorization.Length + authorities.Length is 0 ? "needs the keys username and password, or token, or ca.crt"
            : authorization.Length + authorities.Length > MaxBytes ? $"has more than {MaxBytes >> 10} KiB"
            : authorization.AsSpan().ContainsAnyExceptInRange(' ', '~') ? "has a token that is not one line of ASCII"
            : authorities.Length > 0 && !HasCertificate(authorities) ? "has no valid PEM certificate in ca.crt"
            : authorization.Length > 0 && !IsFor(url) ? "needs the key server with the scheme, host and port of the image's URL"
            : null;
        return fault is null
            ? new(new() { Version = version, Authorization = authorization, Authorities = authorities })
            : SourceSecret.Unusable($"The Secret {key} {fault}. Correct it.");
    }

    /// <summary>A user who may create volumes, but may not read the Secret, must not be able to send it to another server.</summary>
    private bool IsFor(string url) =>
        Uri.TryCreate(Text("server"), UriKind.Absolute, out Uri? server) && Uri.TryCreate(url, UriKind.Absolute, out Uri? image)
        && (server.Scheme, server.Host, server.Port) == (image.Scheme, image.Host, image.Port);

    /// <summary>A value that was made from a file usually ends with a line break.</summary>
    private string? Text(string key) =>
        Data?.GetValueOrDefault(key) is { Length: > 0 } value ? Encoding.UTF8.GetString(value).TrimEnd('\r', '\n') : null;

    private static bool HasCertificate(string pem)
    {
        try
        {
            X509Certificate2Collection certificates = [];
            certificates.ImportFromPem(pem);
            return certificates.Count > 0;
        }
        catch (CryptographicException)
        {
            return false;
        }
    }
}
