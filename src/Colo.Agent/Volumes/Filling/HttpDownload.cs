using System.Net;
using System.Net.Sockets;
using Colo.Contracts;
using static System.Security.Cryptography.X509Certificates.X509RevocationMode;

namespace Colo.Agent.Volumes;

/// <summary>One GET request to a server that a tenant chose. It sends no credentials and uses no proxy.</summary>
internal sealed class HttpDownload : IDisposable
{
    /// <summary>Mirrors and object stores need one to three.</summary>
    private const int MaxRedirects = 5;

    private readonly HttpClient client;
    private readonly TimeSpan timeout;
    private HttpResponseMessage response = new();
    private Stream body = Stream.Null;

    private HttpDownload(SourceAddresses addresses, Uri url, TimeSpan timeout)
    {
        (Url, this.timeout) = (url, timeout);
        client = new(new SocketsHttpHandler
        {
            AllowAutoRedirect = false,
            UseProxy = false,
            UseCookies = false,
            MaxResponseDrainSize = 0,
            ConnectTimeout = timeout,
            ConnectCallback = (context, token) => ConnectAsync(addresses, context.DnsEndPoint, token),

            // A certificate can name any URL for its issuer, and that download would bypass the check of addresses.
            SslOptions = { CertificateChainPolicy = new() { DisableCertificateDownloads = true, RevocationMode = NoCheck } },
        })
        {
            Timeout = timeout,
            DefaultRequestHeaders = { UserAgent = { new("colo-agent", null) } },
        };
    }

    /// <summary>The URL after all redirects.</summary>
    public Uri Url { get; private set; }

    /// <summary>The offset of the next byte. It starts at 0 if the server ignored the range.</summary>
    public long OffsetBytes { get; private set; }

    /// <summary>The size of the whole file. Null if the server does not name it.</summary>
    public long? LengthBytes { get; private set; }

    /// <summary>False if a broken connection would look like the end of the file.</summary>
    public bool HasKnownEnd => LengthBytes is not null || response.Headers.TransferEncodingChunked == true;

    /// <summary>Changes with the file. Null if the server sends neither a strong ETag nor a time.</summary>
    public string? Validator =>
        response.Headers.ETag is { IsWeak: false } tag ? tag.Tag : response.Content.Headers.LastModified?.ToString("O");

    public string ContentId => VolumeFill.IdOf(Validator, FormattableString.Invariant($"{LengthBytes}"));

    private bool IsPartial => response.StatusCode == HttpStatusCode.PartialContent;

    public static async Task<HttpDownload> StartAsync(
        SourceAddresses addresses, Uri url, long offsetBytes, TimeSpan timeout, CancellationToken token)
    {
        HttpDownload download = new(addresses, url, timeout);
        try
        {
            await download.RequestAsync(offsetBytes, token);
            return download;
        }
        catch (Exception e)
        {
            download.Dispose();
            token.ThrowIfCancellationRequested();
            throw download.Explain(e);
        }
    }

    /// <summary>Fills the buffer. Returns a shorter part only at the end of the file.</summary>
    public async Task<ReadOnlyMemory<byte>> ReadAsync(Memory<byte> buffer, CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(timeout);
        int count;
        try
        {
            count = await body.ReadAtLeastAsync(buffer, buffer.Length, throwOnEndOfStream: false, limit.Token);
        }
        catch (Exception e) when (!token.IsCancellationRequested)
        {
            throw Explain(e);
        }

        OffsetBytes += count;
        return OffsetBytes > LengthBytes || (count < buffer.Length && OffsetBytes < LengthBytes)
            ? throw new FillException("The server sent another number of bytes than it announced. The download is retried.")
            : buffer[..count];
    }

    public void Dispose()
    {
        response.Dispose();
        client.Dispose();
    }

    private async Task RequestAsync(long offsetBytes, CancellationToken token)
    {
        for (int redirects = 0; ; redirects++)
        {
            if (Url.Scheme is not ("http" or "https") || Url.UserInfo.Length > 0)
            {
                throw new FillException("The URL and its redirects must be http:// or https://, without a user name. Correct the URL.");
            }

            using HttpRequestMessage request = new(HttpMethod.Get, Url);
            request.Headers.Range = offsetBytes > 0 ? new(offsetBytes, null) : null;
            response.Dispose();
            response = await client.SendAsync(request, HttpCompletionOption.ResponseHeadersRead, token);
            if ((int)response.StatusCode is not (301 or 302 or 303 or 307 or 308) || response.Headers.Location is not { } location)
            {
                break;
            }

            Uri next = new(Url, location);
            Url = redirects == MaxRedirects ? throw new FillException(
                    $"The URL redirects more than {MaxRedirects} times. Use the final URL.")
                : (Url.Scheme, next.Scheme) is ("https", "http") ? throw new FillException(
                    "The URL redirects from https to http. Use the final URL, with a checksum.")
                : next;
        }

        int code = (int)response.StatusCode;
        if (IsPartial ? response.Content.Headers.ContentRange is not { HasLength: true } range || range.From != offsetBytes : code != 200)
        {
            throw new FillException(code switch
            {
                404 or 410 => $"The image does not exist (HTTP {code}). Correct the URL, or upload the image.",
                401 or 403 => $"The server denies access to the image (HTTP {code}). Use a public or presigned URL.",
                _ => $"The server answers with HTTP {code} instead of the image. Check the URL and the server.",
            });
        }

        OffsetBytes = IsPartial ? offsetBytes : 0;
        LengthBytes = IsPartial ? response.Content.Headers.ContentRange!.Length : response.Content.Headers.ContentLength;
        body = await response.Content.ReadAsStreamAsync(token);
    }

    /// <summary>The messages of .NET are not used, because they quote invalid responses.</summary>
    private FillException Explain(Exception e) => e as FillException ?? e.InnerException as FillException ?? new(
        e switch
        {
            OperationCanceledException =>
                $"The server did not answer or send one MiB within {new Duration(timeout)}. The download is retried.",
            HttpRequestException { HttpRequestError: HttpRequestError.SecureConnectionError } =>
                "The TLS handshake with the server failed. Its certificate must match its name and come from a public authority.",
            HttpRequestException { InnerException: SocketException socket } =>
                $"The server is unreachable from the primary's node ({socket.SocketErrorCode}). Check the URL and the network.",
            IOException => "The connection to the server broke. The download resumes.",
            _ => "The server does not answer with valid HTTP. Check the URL.",
        },
        e);

    private static async ValueTask<Stream> ConnectAsync(SourceAddresses addresses, DnsEndPoint server, CancellationToken token)
    {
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
