using System.Net;
using System.Security.Cryptography.X509Certificates;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Hosting;
using Microsoft.AspNetCore.Http;
using Microsoft.AspNetCore.Http.Features;
using Microsoft.Extensions.Primitives;

namespace Colo.Backup.Tests;

internal enum StoreFault
{
    None,
    Throttle,
    ServerError,
    Disconnect,

    /// <summary>The store gets the request, and the client gets half of the answer.</summary>
    CutAnswer,
    AccessDenied,
    NoSuchKey,
}

/// <summary>Stands in front of an S3 server, optionally with TLS, and spoils the requests that a test chooses.</summary>
internal sealed class FaultyProxy : IAsyncDisposable
{
    private readonly HttpClient client = new(new SocketsHttpHandler { UseProxy = false });
    private readonly WebApplication app;
    private readonly int storePort;

    public FaultyProxy(int storePort, X509Certificate2? certificate = null)
    {
        int port = LoopbackPort.FindFree();
        (this.storePort, Url) = (storePort, certificate is null ? $"http://127.0.0.1:{port}" : $"https://localhost:{port}");
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().UseKestrelHttpsConfiguration().ConfigureKestrel(kestrel =>
            kestrel.Listen(IPAddress.Loopback, port, listen => _ = certificate is null ? listen : listen.UseHttps(certificate)));
        app = builder.Build();
        app.Run(ForwardAsync);
    }

    public string Url { get; }

    public Func<HttpRequest, StoreFault> Fault { get; set; } = _ => StoreFault.None;

    public Task StartAsync() => app.StartAsync();

    public async ValueTask DisposeAsync()
    {
        await app.DisposeAsync();
        client.Dispose();
    }

    private async Task ForwardAsync(HttpContext context)
    {
        StoreFault fault = Fault(context.Request);
        using MemoryStream body = new();
        await context.Request.Body.CopyToAsync(body);
        if (fault == StoreFault.Disconnect)
        {
            context.Abort();
            return;
        }

        if (fault is StoreFault.AccessDenied or StoreFault.NoSuchKey)
        {
            context.Response.StatusCode = fault == StoreFault.AccessDenied ? 403 : 404;
            await context.Response.WriteAsync($"<Error><Code>{fault}</Code><Message>{fault}</Message></Error>");
            return;
        }

        if (fault is StoreFault.Throttle or StoreFault.ServerError)
        {
            context.Response.StatusCode = fault == StoreFault.Throttle ? 503 : 502;
            await context.Response.WriteAsync(
                fault == StoreFault.Throttle ? "<Error><Code>SlowDown</Code><Message>Reduce your rate</Message></Error>"
                    : "<html>Bad gateway");
            return;
        }

        string target = context.Features.GetRequiredFeature<IHttpRequestFeature>().RawTarget;
        using HttpRequestMessage request = new(new(context.Request.Method), $"http://127.0.0.1:{storePort}{target}")
        {
            Content = new ByteArrayContent(body.GetBuffer(), 0, (int)body.Length),
        };
        foreach ((string name, StringValues values) in context.Request.Headers)
        {
            _ = request.Headers.TryAddWithoutValidation(name, values.ToString())
                || request.Content.Headers.TryAddWithoutValidation(name, values.ToString());
        }

        using HttpResponseMessage response = await client.SendAsync(request);
        byte[] answer = await response.Content.ReadAsByteArrayAsync();
        context.Response.StatusCode = (int)response.StatusCode;
        foreach ((string name, IEnumerable<string> values) in
            response.Headers.Concat(response.Content.Headers).Where(h => h.Key != "Transfer-Encoding"))
        {
            context.Response.Headers[name] = values.ToArray();
        }

        if (answer.Length > 0)
        {
            await context.Response.Body.WriteAsync(answer.AsMemory(0, fault == StoreFault.CutAnswer ? answer.Length / 2 : answer.Length));
        }

        if (fault == StoreFault.CutAnswer)
        {
            context.Abort();
        }
    }
}
