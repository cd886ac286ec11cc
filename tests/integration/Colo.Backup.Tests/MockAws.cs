using System.Collections.Concurrent;
using System.Net;
using System.Net.Sockets;
using System.Security.Cryptography;
using System.Xml.Linq;
using Colo.Testing.Tls;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Server.Kestrel.Transport.Sockets;
using Microsoft.Extensions.Hosting;

namespace Colo.Backup.Tests;

/// <summary>STS, and S3 over a target's folder, on the loopback interface. It checks key IDs and tokens, but no signatures.</summary>
internal sealed class MockAws : IAsyncDisposable
{
    public const string Role = "arn:aws:iam::000000000000:role/backups";

    private const int BufferBytes = 128 << 10;

    private readonly TestTarget target;
    private readonly WebApplication app;
    private int exchanges;

    public MockAws(TestTarget target, bool hasTls = true)
    {
        Environment.SetEnvironmentVariable("AWS_EC2_METADATA_DISABLED", "true");
        using TestAuthority authority = new("store");
        (this.target, Url) = (target, $"{(hasTls ? "https" : "http")}://localhost:{Port}");
        target.Arguments =
            ["--s3-endpoint", Url, "--s3-sts-endpoint", Url, "--s3-bucket", "bucket", "--s3-ca-file", Write("ca", authority.Pem)];
        KeyFiles =
        [
            "--s3-access-key-file", Write("access", "KEY0"), "--s3-secret-key-file", Write("secret", "SECRET0"),
            "--s3-session-token-file", Write("session", "SESSION0"),
        ];
        WebIdentity = ["--s3-ambient-credentials=true", "--s3-role-arn", Role, "--s3-web-identity-token-file", Write("identity", Identity)];
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseKestrelHttpsConfiguration().ConfigureKestrel(kestrel =>
            kestrel.Listen(IPAddress.Loopback, Port, listen => _ = hasTls ? listen.UseHttps(authority.Issue("localhost")) : listen));

        // The mock acknowledges little more than it has read, like the end of a slow link.
        builder.WebHost.UseSockets(sockets =>
        {
            sockets.MaxReadBufferSize = BufferBytes;
            sockets.CreateBoundListenSocket = address =>
            {
                Socket socket = SocketTransportOptions.CreateDefaultBoundListenSocket(address);
                socket.ReceiveBufferSize = BufferBytes;
                return socket;
            };
        });
        app = builder.Build();
        Handle = ServeAsync;
        app.Run(context => Handle(context));
        app.Start();
    }

    public int Port { get; } = LoopbackPort.FindFree();

    public string Url { get; }

    public string[] KeyFiles { get; }

    public string[] WebIdentity { get; }

    /// <summary>The token that STS accepts.</summary>
    public string Identity { get; set; } = "first.identity";

    public int Exchanges => Volatile.Read(ref exchanges);

    /// <summary>The key ID for each valid session token.</summary>
    public ConcurrentDictionary<string, string> Sessions { get; } = new(StringComparer.Ordinal) { ["SESSION0"] = "KEY0" };

    /// <summary>A test replaces it to spoil requests.</summary>
    public RequestDelegate Handle { get; set; }

    public static bool IsPack(HttpContext context, string method) =>
        context.Request.Method == method && context.Request.Path.Value!.Contains("/data/", StringComparison.Ordinal);

    public static Task FailAsync(HttpContext context, int status, string code, string message = "refused")
    {
        context.Response.StatusCode = status;
        string error = $"<Error><Code>{code}</Code><Message>{message}</Message></Error>";
        return context.Response.WriteAsync(context.Request.Method == "POST" ? $"<ErrorResponse>{error}</ErrorResponse>" : error);
    }

    /// <returns>The path of the file.</returns>
    public string Write(string name, string text)
    {
        File.WriteAllText(target.Temp.File("new"), text);
        File.Move(target.Temp.File("new"), target.Temp.File(name), overwrite: true);
        return target.Temp.File(name);
    }

    public Task ServeAsync(HttpContext context)
    {
        HttpRequest request = context.Request;
        string session = $"{request.Headers["X-Amz-Security-Token"]}";
        bool isKnown = Sessions.TryGetValue(session, out string? key)
            && $"{request.Headers.Authorization}".Contains($"Credential={key}/", StringComparison.Ordinal);
        return request.Method == "POST" ? ExchangeAsync(context)
            : !isKnown ? FailAsync(context, 400, "ExpiredToken", $"{session} has expired")
            : request.Query.ContainsKey("list-type") ? ListAsync(context)
            : ServeObjectAsync(context, new(target.Folder + request.Path.Value!["/bucket".Length..]));
    }

    public ValueTask DisposeAsync() => app.DisposeAsync();

    private async Task ExchangeAsync(HttpContext context)
    {
        IFormCollection form = await context.Request.ReadFormAsync();
        if (form["Action"] != "AssumeRoleWithWebIdentity" || form["RoleArn"] != Role || form["WebIdentityToken"] != Identity)
        {
            await FailAsync(context, 400, "InvalidIdentityToken", $"{form["WebIdentityToken"]} is unknown");
            return;
        }

        int number = Interlocked.Increment(ref exchanges);
        Sessions[$"SESSION{number}"] = $"KEY{number}";
        await context.Response.WriteAsync($"""
            <AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>
            <AccessKeyId>KEY{number}</AccessKeyId><SecretAccessKey>SECRET{number}</SecretAccessKey>
            <SessionToken>SESSION{number}</SessionToken><Expiration>{DateTime.UtcNow.AddHours(1):s}Z</Expiration>
            </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>
            """);
    }

    private Task ListAsync(HttpContext context)
    {
        string prefix = $"{context.Request.Query["prefix"]}";
        bool isFlat = context.Request.Query["delimiter"] == "/";
        DirectoryInfo folder = new(Path.Combine(target.Folder, prefix));
        FileSystemInfo[] entries =
            !folder.Exists ? [] : isFlat ? folder.GetFileSystemInfos() : folder.GetFiles("*", SearchOption.AllDirectories);
        return context.Response.WriteAsync(new XElement("ListBucketResult", entries.Select(entry => entry is FileInfo file
            ? new XElement(
                "Contents",
                new XElement("Key", Path.GetRelativePath(target.Folder, file.FullName)),
                new XElement("Size", file.Length),
                new XElement("LastModified", file.LastWriteTimeUtc))
            : new XElement("CommonPrefixes", new XElement("Prefix", $"{prefix}{entry.Name}/")))).ToString());
    }

    private static async Task ServeObjectAsync(HttpContext context, FileInfo file)
    {
        if (context.Request.Method == "PUT")
        {
            using MemoryStream body = new();
            await context.Request.Body.CopyToAsync(body);
            file.Directory!.Create();
            await File.WriteAllBytesAsync(file.FullName, body.ToArray());
            context.Response.Headers.ETag = $"\"{Convert.ToHexStringLower(MD5.HashData(body.ToArray()))}\"";
        }
        else if (!file.Exists)
        {
            await FailAsync(context, 404, "NoSuchKey");
        }
        else if (context.Request.Method == "DELETE")
        {
            file.Delete();
            context.Response.StatusCode = 204;
        }
        else
        {
            byte[] content = await File.ReadAllBytesAsync(file.FullName);
            await Results.Bytes(content, enableRangeProcessing: true, lastModified: new(file.LastWriteTimeUtc)).ExecuteAsync(context);
        }
    }
}
