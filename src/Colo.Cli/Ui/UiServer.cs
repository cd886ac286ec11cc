using System.Net;
using System.Text;
using System.Text.Json;
using Colo.Contracts;

namespace Colo.Cli.Ui;

/// <summary>Serves the page and its API on loopback. Kestrel would add ASP.NET Core to the start of every command.</summary>
internal sealed class UiServer : IDisposable
{
    /// <summary>xterm.js needs inline styles, and noVNC draws its cursor from data.</summary>
    private const string ContentPolicy =
        "default-src 'self'; style-src 'self' 'unsafe-inline'; img-src 'self' data: blob:; base-uri 'none'; form-action 'none'; "
        + "frame-ancestors 'none'";

    private static readonly JsonSerializerOptions Json = new(VolumeDocument.JsonOptions) { WriteIndented = false };

    private static readonly Dictionary<string, string> MediaTypes = new(StringComparer.Ordinal)
    {
        [".html"] = "text/html",
        [".js"] = "text/javascript",
        [".css"] = "text/css",
        [".svg"] = "image/svg+xml",
        [".txt"] = "text/plain",
    };

    private readonly HttpListener listener = new() { IgnoreWriteExceptions = true };
    private readonly UiGuard guard;
    private readonly UiApi api;

    /// <summary>By the path of their URL, so that no request names a file.</summary>
    private readonly Dictionary<string, string> files;

    /// <param name="directory">The built page.</param>
    public UiServer(UiApi api, string directory, int port)
    {
        (this.api, guard) = (api, new(port));
        files = Directory.EnumerateFiles(directory).Where(file => MediaTypes.ContainsKey(Path.GetExtension(file)))
            .ToDictionary(file => "/" + Path.GetFileName(file).Replace("index.html", ""), StringComparer.Ordinal);
        listener.Prefixes.Add(guard.Origin + "/");
        try
        {
            listener.Start();
        }
        catch (HttpListenerException e)
        {
            throw new CommandException(ExitCode.Failed, $"cannot listen on {guard.Origin}: {e.Message}");
        }
    }

    /// <summary>It contains the token.</summary>
    public string Address => guard.Address;

    /// <summary>Returns when the token is cancelled.</summary>
    public async Task RunAsync(CancellationToken token)
    {
        try
        {
            while (true)
            {
                _ = ServeAsync(await listener.GetContextAsync().WaitAsync(token), token);
            }
        }
        catch (OperationCanceledException)
        {
            // Ctrl-C is the normal end.
        }
    }

    public void Dispose() => listener.Close();

    private async Task ServeAsync(HttpListenerContext context, CancellationToken token)
    {
        (HttpListenerRequest request, HttpListenerResponse response) = (context.Request, context.Response);
        try
        {
            if (!guard.IsFromOwnSite(request))
            {
                await FailAsync(response, HttpStatusCode.Forbidden, "the request comes from another site");
            }
            else if (request.HttpMethod == "GET" && files.TryGetValue(request.Url!.AbsolutePath, out string? file))
            {
                await SendAsync(response, MediaTypes[Path.GetExtension(file)], await File.ReadAllBytesAsync(file, token));
            }
            else if (!guard.HasToken(request))
            {
                await FailAsync(response, HttpStatusCode.Unauthorized, "the token is wrong. Open the address that the command has printed");
            }
            else if (request.IsWebSocketRequest)
            {
                await api.RelayAsync(context, token);
            }
            else
            {
                object answer = await api.AnswerAsync(request, token);
                await SendAsync(response, "application/json", JsonSerializer.SerializeToUtf8Bytes(answer, Json));
            }
        }
        catch (Exception e) when (e is not OutOfMemoryException && !request.IsWebSocketRequest)
        {
            HttpStatusCode status = e is CommandException { Code: ExitCode.Usage } ? HttpStatusCode.BadRequest : HttpStatusCode.BadGateway;
            await FailAsync(response, status, e is CommandException ? QuotedCommands.Complete(e.Message) : Cause.Of(e));
        }
        finally
        {
            response.Close();
        }
    }

    private static Task FailAsync(HttpListenerResponse response, HttpStatusCode status, string message)
    {
        response.StatusCode = (int)status;
        return SendAsync(response, "text/plain", Encoding.UTF8.GetBytes(message));
    }

    private static async Task SendAsync(HttpListenerResponse response, string mediaType, byte[] body)
    {
        (response.ContentType, response.ContentLength64) = ($"{mediaType}; charset=utf-8", body.Length);
        response.Headers["Content-Security-Policy"] = ContentPolicy;
        response.Headers["X-Content-Type-Options"] = "nosniff";
        response.Headers["Cache-Control"] = "no-store";
        await response.OutputStream.WriteAsync(body);
    }
}
