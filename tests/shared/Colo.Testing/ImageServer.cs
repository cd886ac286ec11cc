using System.Collections.Concurrent;
using System.Globalization;
using System.Net;
using System.Net.Security;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using System.Text;

namespace Colo.Testing;

/// <summary>An HTTP server that serves ranges of files, and misbehaves on request.</summary>
public sealed class ImageServer : IAsyncDisposable
{
    private readonly TcpListener listener;
    private readonly CancellationTokenSource stopping = new();
    private readonly ConcurrentDictionary<string, byte[]> files = new(StringComparer.Ordinal);
    private readonly ConcurrentDictionary<string, string> responses = new(StringComparer.Ordinal);
    private readonly TaskCompletionSource recovered = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private readonly Task accepting;

    public ImageServer(IPAddress? address = null)
    {
        listener = new(address ?? IPAddress.Loopback, 0);
        listener.Start();
        accepting = AcceptAsync();
    }

    public int Port => ((IPEndPoint)listener.LocalEndpoint).Port;

    /// <summary>The first byte of each request for a file.</summary>
    public ConcurrentQueue<long> Offsets { get; } = [];

    /// <summary>Each request with its headers.</summary>
    public ConcurrentQueue<string> Requests { get; } = [];

    public X509Certificate2? Certificate { get; init; }

    /// <summary>A request without this header line is denied.</summary>
    public string? Requires { get; init; }

    /// <summary>Makes this server a proxy that passes every request to that one.</summary>
    public ImageServer? ProxyOf { get; init; }

    /// <summary>A response stops at this offset of its file.</summary>
    public int StopsAt { get; set; } = int.MaxValue;

    /// <summary>True: a response that stops closes its connection. False: it stays silent.</summary>
    public bool Breaks { get; set; }

    public static string ChecksumOf(byte[] content) => "sha256:" + Convert.ToHexStringLower(SHA256.HashData(content));

    public static string ChecksumOfFile(string path)
    {
        using FileStream file = File.OpenRead(path);
        return "sha256:" + Convert.ToHexStringLower(SHA256.HashData(file));
    }

    /// <summary>Content that compresses well, differs in every block, and has a hole in its second MiB.</summary>
    public static byte[] Content(int lengthBytes, int seed = 1)
    {
        byte[] content = new byte[lengthBytes];
        for (int at = 0; at < lengthBytes - 64; at += 512)
        {
            Encoding.ASCII.GetBytes(at is >= 1 << 20 and < 3 << 19 ? "" : FormattableString.Invariant($"{seed}/{at}"), content.AsSpan(at));
        }

        return content;
    }

    public string UrlOf(string name) => $"{(Certificate is null ? "http" : "https")}://{listener.LocalEndpoint}/{name}";

    public string Add(string name, byte[] content)
    {
        files["/" + name] = content;
        return UrlOf(name);
    }

    public string AddResponse(string name, string response)
    {
        responses["/" + name] = response;
        return UrlOf(name);
    }

    public string AddRedirect(string name, string location) =>
        AddResponse(name, $"HTTP/1.1 302 Found\r\nLocation: {location}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n");

    /// <summary>Closes the silent connections, and serves whole files from now on.</summary>
    public void Recover()
    {
        StopsAt = int.MaxValue;
        recovered.SetResult();
    }

    public async ValueTask DisposeAsync()
    {
        await stopping.CancelAsync();
        await accepting.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        listener.Dispose();
    }

    private async Task AcceptAsync()
    {
        while (true)
        {
            _ = ServeAsync(new NetworkStream(await listener.AcceptSocketAsync(stopping.Token), ownsSocket: true));
        }
    }

    private async Task ServeAsync(Stream connection)
    {
        await using Stream stream = Certificate is null ? connection : new SslStream(connection);
        if (stream is SslStream tls)
        {
            await tls.AuthenticateAsServerAsync(new SslServerAuthenticationOptions { ServerCertificate = Certificate }, stopping.Token);
        }

        using StreamReader reader = new(stream);
        List<string> lines = [];
        while (await reader.ReadLineAsync(stopping.Token) is { Length: > 0 } line)
        {
            lines.Add(line);
        }

        Requests.Enqueue(string.Join('\n', lines));
        if (Requires is not null && !lines.Contains(Requires, StringComparer.Ordinal))
        {
            string status = ProxyOf is null ? "401 No" : "407 No\r\nProxy-Authenticate: Basic realm=\"test\"";
            await stream.WriteAsync(
                Encoding.ASCII.GetBytes($"HTTP/1.1 {status}\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"), stopping.Token);
        }
        else if (ProxyOf is not null && lines[0].StartsWith("CONNECT ", StringComparison.Ordinal))
        {
            await stream.WriteAsync("HTTP/1.1 200 OK\r\n\r\n"u8.ToArray(), stopping.Token);
            await ProxyOf.ServeAsync(stream);
        }
        else
        {
            await (ProxyOf ?? this).AnswerAsync(stream, lines);
        }
    }

    private async Task AnswerAsync(Stream stream, List<string> request)
    {
        string path = request[0].Split(' ')[1].Replace(UrlOf(""), "/", StringComparison.Ordinal);
        int from = 0;
        foreach (string header in request)
        {
            from = header.Split('=', '-') is ["Range: bytes", var first, _] ? int.Parse(first, CultureInfo.InvariantCulture) : from;
        }

        if (!files.TryGetValue(path, out byte[]? content))
        {
            await SendAsync(responses.GetValueOrDefault(path) ?? "HTTP/1.1 404 SECRET\r\nContent-Length: 6\r\n\r\nSECRET");
            return;
        }

        Offsets.Enqueue(from);
        (int end, bool breaks) = (Math.Clamp(StopsAt, from, content.Length), Breaks);
        string status = from == 0 ? "200 OK" : $"206 Partial\r\nContent-Range: bytes {from}-{content.Length - 1}/{content.Length}";
        await SendAsync(
            $"HTTP/1.1 {status}\r\nETag: \"{ChecksumOf(content)}\"\r\n"
            + $"Content-Length: {content.Length - from}\r\nConnection: close\r\n\r\n");
        await stream.WriteAsync(content.AsMemory(from..end), stopping.Token);
        if (end < content.Length && !breaks)
        {
            await recovered.Task.WaitAsync(stopping.Token);
        }

        ValueTask SendAsync(string text) => stream.WriteAsync(Encoding.ASCII.GetBytes(text), stopping.Token);
    }
}
