using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Agent.Options;
using Colo.Contracts;

namespace Colo.Agent.Volumes;

/// <summary>How the agent reaches a source's URL and its redirects: the proxy, the authorities and the credentials.</summary>
internal sealed class HttpAccess(Uri url, FillAccess? secret, bool hasChecksum, SourceAddresses addresses, SourceOptions options)
{
    public Uri Url => url;

    /// <summary>Other credentials can yield other content, such as the image instead of a login page.</summary>
    public string? SecretVersion => secret?.Version;

    public TimeSpan Timeout => options.Timeout;

    /// <summary>Returns a client for one request to that URL.</summary>
    public async Task<HttpClient> ClientForAsync(Uri hop, CancellationToken token)
    {
        // The URL may come from a Secret. An error there must fail imports, but not the start of the agent.
        Uri? proxy = !options.UsesProxyFor(hop) ? null
            : Uri.TryCreate(options.Proxy, UriKind.Absolute, out Uri? parsed) && parsed.Scheme is "http" ? parsed
            : throw new FillException(
                "The agent's proxy is not http://[USER:PASSWORD@]HOST:PORT, or its Secret is missing. Correct it, and restart the agent.");
        if (hop.Scheme is "http")
        {
            PlainSource.RequireChecksum(hasChecksum, hop.IdnHost, proxy?.IdnHost);
        }

        if (proxy is not null)
        {
            await addresses.RequireAllowedBehindProxyAsync(hop.IdnHost, hop.Port, token);
        }

        X509ChainPolicy trust = await TrustAsync(token);
        HttpClient client = new(new SocketsHttpHandler
        {
            AllowAutoRedirect = false,
            UseProxy = proxy is not null,
            Proxy = proxy is null ? null : new WebProxy($"http://{proxy.Authority}") { Credentials = CredentialsOf(proxy) },
            UseCookies = false,
            MaxResponseDrainSize = 0,
            ConnectTimeout = Timeout,
            ConnectCallback = proxy is null ? ConnectAsync : null,
            SslOptions = { CertificateChainPolicy = trust },
        })
        {
            Timeout = Timeout,
            DefaultRequestHeaders = { UserAgent = { new("colo-agent", null) }, AcceptEncoding = { new("identity") } },
        };
        if (secret is { Authorization.Length: > 0 } && (hop.Scheme, hop.IdnHost, hop.Port) == (url.Scheme, url.IdnHost, url.Port))
        {
            client.DefaultRequestHeaders.TryAddWithoutValidation("Authorization", secret.Authorization);
        }

        return client;
    }

    private static NetworkCredential? CredentialsOf(Uri proxy) => proxy.UserInfo.Split(':', 2) is [var user, var password]
        ? new(Uri.UnescapeDataString(user), Uri.UnescapeDataString(password))
        : null;

    private async Task<X509ChainPolicy> TrustAsync(CancellationToken token)
    {
        // A certificate can name any URL for its issuer, and that download would bypass the check of addresses.
        X509ChainPolicy policy = new() { DisableCertificateDownloads = true, RevocationMode = X509RevocationMode.NoCheck };
        try
        {
            policy.CustomTrustStore.ImportFromPem(options.CaFile.Length > 0 ? await File.ReadAllTextAsync(options.CaFile, token) : "");
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException or CryptographicException)
        {
            throw new FillException("The agent cannot read its --source-ca-file. Report this to your administrator.");
        }

        policy.CustomTrustStore.ImportFromPem(secret?.Authorities);
        if (policy.CustomTrustStore.Count > 0)
        {
            // A private server may redirect to a public one.
            using X509Store system = new(StoreName.Root, StoreLocation.LocalMachine, OpenFlags.ReadOnly);
            policy.CustomTrustStore.AddRange(system.Certificates);
            policy.TrustMode = X509ChainTrustMode.CustomRootTrust;
        }

        return policy;
    }

    private async ValueTask<Stream> ConnectAsync(SocketsHttpConnectionContext context, CancellationToken token)
    {
        DnsEndPoint server = context.DnsEndPoint;
        IPAddress[] allowed = await addresses.ResolveAsync(server.Host, server.Port, token);
        Socket socket = new(SocketType.Stream, ProtocolType.Tcp);
        try
        {
            await socket.ConnectAsync(allowed, server.Port, token);
            return new NetworkStream(socket, ownsSocket: true);
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}
