using System.Text;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Csi;
using Colo.Linux;
using Grpc.Core;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Colo.Agent.Csi;

/// <summary>
/// Serves CSI and the kubelet's plugin registration on two unix sockets. It is a web server of its own, so that it shares no service with
/// the agent's other listeners.
/// </summary>
internal sealed class CsiServer(AgentOptions options, StagedVolumes volumes, ILoggerFactory logs) : IHostedService, IAsyncDisposable
{
    private WebApplication? app;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new() { ContentRootPath = AppContext.BaseDirectory });
        builder.Services.AddSingleton(options).AddSingleton(volumes).AddSingleton(logs).AddSingleton<IHostLifetime, NoSignals>();
        builder.Services.AddRouting().AddGrpc(grpc => grpc.MaxReceiveMessageSize = ListenerLimits.MaxMessageBytes);
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel =>
        {
            kestrel.RequestHeaderEncodingSelector = header => header == ":authority" ? AnyAuthority.Instance : null;

            // The kubelet calls the first socket as soon as it sees the second. A new file makes it register the driver again.
            foreach (string path in new[] { options.Csi.Socket, options.Csi.RegistrationSocket })
            {
                // The agent's umask makes the socket private.
                PrivateDirectory.Require(Path.GetDirectoryName(path)!);
                Directories.Create(Path.GetDirectoryName(path)!);
                File.Delete(path);
                kestrel.ListenUnixSocket(path, listen => listen.Protocols = HttpProtocols.Http2);
            }
        });
        app = builder.Build();
        app.MapGrpcService<IdentityService>();
        app.MapGrpcService<NodeService>();
        app.MapGrpcService<RegistrationService>();
        return app.StartAsync(cancellationToken);
    }

    /// <summary>Does not wait for running calls, because their devices are suspended. The kubelet repeats them.</summary>
    public Task StopAsync(CancellationToken cancellationToken) =>
        app?.StopAsync(new CancellationToken(canceled: true)) ?? Task.CompletedTask;

    public ValueTask DisposeAsync() => app?.DisposeAsync() ?? ValueTask.CompletedTask;

    /// <summary>The agent's own host handles SIGTERM.</summary>
    private sealed class NoSignals : IHostLifetime
    {
        public Task WaitForStartAsync(CancellationToken cancellationToken) => Task.CompletedTask;

        public Task StopAsync(CancellationToken cancellationToken) => Task.CompletedTask;
    }

    /// <summary>
    /// gRPC for Go may send the socket's path as the authority, which Kestrel rejects as an invalid host name. This encoding decodes every
    /// authority as a row of letters.
    /// </summary>
    private sealed class AnyAuthority : Encoding
    {
        public static AnyAuthority Instance { get; } = new();

        public override int GetChars(byte[] bytes, int byteIndex, int byteCount, char[] chars, int charIndex)
        {
            chars.AsSpan(charIndex, byteCount).Fill('x');
            return byteCount;
        }

        public override int GetCharCount(byte[] bytes, int index, int count) => count;

        public override int GetMaxCharCount(int byteCount) => byteCount;

        public override int GetBytes(char[] chars, int charIndex, int charCount, byte[] bytes, int byteIndex) =>
            throw new NotSupportedException();

        public override int GetByteCount(char[] chars, int index, int count) => throw new NotSupportedException();

        public override int GetMaxByteCount(int charCount) => throw new NotSupportedException();
    }
}

internal sealed class RegistrationService(AgentOptions options, ILogger<RegistrationService> log) : Registration.RegistrationBase
{
    public override Task<PluginInfo> GetInfo(InfoRequest request, ServerCallContext context) => Task.FromResult(new PluginInfo
    {
        Type = "CSIPlugin", Name = CsiDriver.Name, Endpoint = options.Csi.Socket, SupportedVersions = { "1.0.0" },
    });

    /// <remarks>The kubelet retries a failed registration by itself.</remarks>
    public override Task<RegistrationStatusResponse> NotifyRegistrationStatus(RegistrationStatus request, ServerCallContext context)
    {
        if (request.PluginRegistered)
        {
            log.Registered();
        }
        else
        {
            log.NotRegistered(request.Error);
        }

        return Task.FromResult(new RegistrationStatusResponse());
    }
}
