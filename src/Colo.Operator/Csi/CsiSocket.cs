using Colo.Csi;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Options;
using Microsoft.AspNetCore.Server.Kestrel.Core;

namespace Colo.Operator.Csi;

/// <summary>
/// Serves the CSI services on a unix socket, which only its directory protects. It is a server of its own, so that these calls cannot be
/// reached through the metrics port.
/// </summary>
internal sealed class CsiSocket(ControllerService controller, GroupControllerService groups, OperatorOptions options, ILoggerFactory logs)
    : IHostedService, IAsyncDisposable
{
    /// <summary>CSI limits a map to 4 KiB. Only the list of topologies grows, by about 100 bytes for each node.</summary>
    private const int MaxRequestBytes = 1 << 20;

    private WebApplication? server;

    public Task StartAsync(CancellationToken cancellationToken)
    {
        // Remove the socket of a killed operator.
        string path = Path.GetFullPath(options.CsiSocket);
        File.Delete(path);

        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new() { ContentRootPath = AppContext.BaseDirectory });
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel =>
        {
            // A stock sidecar exits if its connection is closed. With an infinite timeout, Kestrel closes idle connections at once.
            kestrel.Limits.KeepAliveTimeout = TimeSpan.FromDays(3650);
            kestrel.ListenUnixSocket(path, listen => listen.Protocols = HttpProtocols.Http2);
        });
        builder.Services.AddSingleton(logs).AddSingleton(controller).AddSingleton(groups);
        builder.Services.AddGrpc(grpc => grpc.MaxReceiveMessageSize = MaxRequestBytes);
        server = builder.Build();
        server.MapGrpcService<IdentityService>();
        server.MapGrpcService<ControllerService>();
        server.MapGrpcService<GroupControllerService>();
        return server.StartAsync(cancellationToken);
    }

    /// <summary>Aborts running calls at once. The caller repeats them.</summary>
    public Task StopAsync(CancellationToken cancellationToken) => server?.StopAsync(new CancellationToken(true)) ?? Task.CompletedTask;

    public ValueTask DisposeAsync() => server?.DisposeAsync() ?? ValueTask.CompletedTask;
}
