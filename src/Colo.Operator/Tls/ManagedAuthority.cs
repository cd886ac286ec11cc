using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Linux;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Tls;

/// <summary>
/// Creates and renews the CA in a Secret, publishes its certificate for the agents, and writes this operator's TLS files. Every replica
/// does so, because a standby also connects to the agents. They agree on one CA by compare-and-swap.
/// </summary>
/// <remarks>The chart creates the Secrets. The right to create one would give the operator the token of any account here.</remarks>
internal sealed partial class ManagedAuthority(IKubernetes api, OperatorOptions options, TimeProvider time, ILogger<ManagedAuthority> log)
    : BackgroundService
{
    private static readonly TimeSpan RetryInterval = TimeSpan.FromSeconds(1);
    private static readonly TimeSpan CheckInterval = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<JsonObject> secrets = new(api, new("", "v1", "secrets"), time);
    private readonly AgentAuthority signer = new(options.SigningCertificateFile, options.SigningKeyFile, time);
    private (string Authority, DateTimeOffset RenewAt) written = ("", default);
    private (string Certificate, Secret Key)? lastAuthority;
    private string lastError = "";

    private DateTimeOffset Now => time.GetUtcNow();

    public override async Task StartAsync(CancellationToken cancellationToken)
    {
        await TryUpdateAsync(cancellationToken);
        while (written.Authority.Length == 0)
        {
            await Task.Delay(RetryInterval, time, cancellationToken);
            await TryUpdateAsync(cancellationToken);
        }

        await base.StartAsync(cancellationToken);
    }

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        using PeriodicTimer timer = new(CheckInterval, time);
        while (await timer.WaitForNextTickAsync(stoppingToken))
        {
            await TryUpdateAsync(stoppingToken);
        }
    }

    private async Task TryUpdateAsync(CancellationToken token)
    {
        try
        {
            (string certificate, Secret key) = await EnsureAuthorityAsync(token);
            if (written.Authority != certificate || written.RenewAt < Now)
            {
                WriteFiles(certificate, key);
            }

            await StoreAsync(await secrets.GetAsync(new(options.Namespace, options.TrustSecret), token), [("ca.crt", certificate)], token);
            if (options.BackupTlsSecret.Length > 0)
            {
                await IssueBackupAsync(certificate, token);
            }

            lastError = "";
        }
        catch (ApiException e) when (e.Kind == ApiErrorKind.Conflict)
        {
            // Another replica was first. The next pass reads its result.
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException or ArgumentException)
        {
            if (lastError != e.Message)
            {
                lastError = e.Message;
                NotUpdated(log, options.AuthoritySecret, e.Message);
            }
        }
    }

    /// <summary>Never replaces a damaged or lost CA, because the agents may still trust it.</summary>
    private async Task<(string Certificate, Secret Key)> EnsureAuthorityAsync(CancellationToken token)
    {
        Resource<JsonObject> secret = await secrets.GetAsync(new(options.Namespace, options.AuthoritySecret), token);
        (string certificate, Secret key) = PairOf(secret, "tls") ?? lastAuthority ?? PairOf(secret, "former") ?? await CreateAsync(token);
        using X509Certificate2 authority = X509Certificate2.CreateFromPem(certificate, key.Reveal());
        certificate = RenewalTimeOf(authority) < Now ? AgentAuthority.Renew(authority, Now) : certificate;
        await StoreAsync(secret, [("tls.crt", certificate), ("tls.key", key.Reveal())], token);
        lastAuthority = (certificate, key);
        return (certificate, key);
    }

    private async Task<(string Certificate, Secret Key)> CreateAsync(CancellationToken token) =>
        TextOf(await secrets.GetAsync(new(options.Namespace, options.TrustSecret), token), "ca.crt").Length == 0
            ? AgentAuthority.Create(Now)
            : throw new IOException($"it is empty, but the agents trust a CA. Restore it, or empty {options.TrustSecret} to get a new CA");

    private void WriteFiles(string authority, Secret authorityKey)
    {
        PrivateFile.Replace(options.SigningKeyFile, authorityKey.Reveal());
        PrivateFile.Replace(options.SigningCertificateFile, authority);
        using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
        string certificate = signer.SignOperator(new PublicKey(key));
        PrivateFile.Replace(options.Tls.KeyPath, key.ExportPkcs8PrivateKeyPem());
        PrivateFile.Replace(options.Tls.CaPath, authority);
        PrivateFile.Replace(options.Tls.CertificatePath, certificate);
        using X509Certificate2 issued = X509Certificate2.CreateFromPem(certificate);
        written = (authority, RenewalTimeOf(issued));
    }

    /// <summary>colo-backup has no token with which it could request a certificate, so it mounts one.</summary>
    private async Task IssueBackupAsync(string authority, CancellationToken token)
    {
        Resource<JsonObject> secret = await secrets.GetAsync(new(options.Namespace, options.BackupTlsSecret), token);
        if (TextOf(secret, "ca.crt") != authority || IsDue(TextOf(secret, "tls.crt"), TextOf(secret, "tls.key")))
        {
            using ECDsa key = ECDsa.Create(ECCurve.NamedCurves.nistP256);
            string certificate = signer.SignBackup(new PublicKey(key));
            await StoreAsync(secret, [("tls.crt", certificate), ("tls.key", key.ExportPkcs8PrivateKeyPem()), ("ca.crt", authority)], token);
        }
    }

    private bool IsDue(string certificate, string key)
    {
        try
        {
            using X509Certificate2 issued = X509Certificate2.CreateFromPem(certificate, key);
            return RenewalTimeOf(issued) < Now;
        }
        catch (Exception e) when (e is CryptographicException or ArgumentException)
        {
            return true;
        }
    }

    private async Task StoreAsync(Resource<JsonObject> secret, (string Key, string Text)[] entries, CancellationToken token)
    {
        JsonObject data = [];
        foreach ((string key, string text) in entries.Where(entry => TextOf(secret, entry.Key) != entry.Text))
        {
            data[key] = Convert.ToBase64String(Encoding.ASCII.GetBytes(text));
        }

        if (data.Count > 0)
        {
            await secrets.PatchIfUnchangedAsync(secret, new() { ["data"] = data }, subresource: null, token);
            Stored(log, secret.Key.Name);
        }
    }

    private static DateTimeOffset RenewalTimeOf(X509Certificate2 certificate) =>
        new DateTimeOffset(certificate.NotAfter) - ((certificate.NotAfter - certificate.NotBefore) / 3);

    private static (string, Secret)? PairOf(Resource<JsonObject> secret, string name) =>
        (TextOf(secret, name + ".crt"), TextOf(secret, name + ".key")) is var pair and not ("", "")
            ? (pair.Item1, new Secret(pair.Item2))
            : null;

    private static string TextOf(Resource<JsonObject> secret, string key) =>
        Encoding.ASCII.GetString(Convert.FromBase64String((string?)secret.Value["data"]?[key] ?? ""));

    [LoggerMessage(2820, LogLevel.Information, "stored a CA certificate in the Secret {Secret}")]
    private static partial void Stored(ILogger log, string secret);

    [LoggerMessage(2821, LogLevel.Warning, "cannot update the certificates from the Secret {Secret}: {Reason}")]
    private static partial void NotUpdated(ILogger log, string secret, string reason);
}
