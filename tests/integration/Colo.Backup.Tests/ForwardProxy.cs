using System.Buffers;
using System.IO.Pipelines;
using System.Net;
using System.Net.Sockets;
using System.Text;
using Microsoft.AspNetCore.Builder;
using Microsoft.AspNetCore.Connections;
using Microsoft.AspNetCore.Hosting;
using Microsoft.Extensions.Hosting;

namespace Colo.Backup.Tests;

/// <summary>An HTTP proxy with a password. It leads only to the mock, which then rejects all other clients.</summary>
internal sealed class ForwardProxy : IAsyncDisposable
{
    public const string Password = "open s@same:/%";

    private static readonly IPAddress Source = IPAddress.Parse("127.0.0.2");

    private readonly WebApplication app;

    public ForwardProxy(MockAws aws)
    {
        int port = LoopbackPort.FindFree();
        Arguments = ["--s3-proxy", $"http://me%40corp@127.0.0.1:{port}", "--s3-proxy-password-file", aws.Write("proxy", Password)];
        aws.Handle = context =>
            Source.Equals(context.Connection.RemoteIpAddress) ? aws.ServeAsync(context) : MockAws.FailAsync(context, 403, "NoProxy");
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new());
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel =>
            kestrel.Listen(IPAddress.Loopback, port, listen => listen.Run(client => RelayAsync(client.Transport, aws.Port))));
        app = builder.Build();
        app.Start();
    }

    public string[] Arguments { get; }

    public ValueTask DisposeAsync() => app.DisposeAsync();

    private static async Task RelayAsync(IDuplexPipe client, int port)
    {
        // The clients send a header with one write.
        ReadOnlySequence<byte> first = (await client.Input.ReadAsync()).Buffer;
        string header = Encoding.ASCII.GetString(first);
        bool isTunnel = header.StartsWith("CONNECT ", StringComparison.Ordinal);
        client.Input.AdvanceTo(isTunnel ? first.End : first.Start);
        if (!header.Contains(Convert.ToBase64String(Encoding.UTF8.GetBytes($"me@corp:{Password}")), StringComparison.Ordinal))
        {
            await client.Output.WriteAsync(
                "HTTP/1.1 407 No\r\nProxy-Authenticate: Basic realm=\"a\"\r\nContent-Length: 0\r\nConnection: close\r\n\r\n"u8.ToArray());
            return;
        }

        using TcpClient server = new(new IPEndPoint(Source, 0)) { NoDelay = true };
        await server.ConnectAsync(IPAddress.Loopback, port);
        await client.Output.WriteAsync(isTunnel ? "HTTP/1.1 200 OK\r\n\r\n"u8.ToArray() : []);
        await Task.WhenAny(client.Input.CopyToAsync(server.GetStream()), server.GetStream().CopyToAsync(client.Output));
    }
}
