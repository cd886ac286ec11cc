using System.Net;
using System.Net.Security;
using System.Security.Cryptography;
using System.Security.Cryptography.X509Certificates;
using Colo.Backup.Checks;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Restores;
using Colo.Backup.Retention;
using Colo.Backup.Service;
using Colo.Backup.Stores;
using Colo.Backup.Uploads;
using Colo.Backup.Work;
using Colo.Contracts;
using Colo.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Microsoft.AspNetCore.Server.Kestrel.Https;
using Prometheus;

namespace Colo.Backup.Hosting;

public static class BackupHost
{
    private const int MaxRequestBytes = 64 << 10;

    /// <summary>For each listener. A new connection replaces an old one, so idle clients cannot lock out the operator or a probe.</summary>
    private const int MaxConnections = 128;

    /// <param name="time">Times the pauses between attempts, the renewal of locks and the search for repositories to prune.</param>
    public static WebApplication Build(BackupOptions options, TimeProvider time)
    {
        WebApplicationBuilder builder = WebApplication.CreateEmptyBuilder(new() { ApplicationName = "colo-backup" });
        builder.Logging.UseProgramLog(options.LogFormat);
        builder.Logging.AddFilter("Grpc", LogLevel.Warning);
        builder.WebHost.UseKestrelCore().ConfigureKestrel(kestrel => Listen(kestrel, options));
        builder.Services.AddRouting().AddGrpc(grpc =>
        {
            grpc.MaxReceiveMessageSize = MaxRequestBytes;
            grpc.Interceptors.Add<CallerCheck>();
        });
        builder.Services.AddSingleton(options).AddSingleton<TlsOptions>(options.Tls).AddSingleton(time).AddSingleton<CertificateFiles>()
            .AddSingleton(Metrics.NewCustomRegistry())
            .AddSingleton<IObjectStore>(_ => options.Directory.Length > 0
                ? new DirectoryStore(Path.GetFullPath(options.Directory))
                : new S3Store(options.S3, time))
            .AddSingleton(new KeyFiles(options.PasswordFile, time)).AddSingleton<Repositories>().AddSingleton<BackupFiles>()
            .AddSingleton<AgentConnections>().AddSingleton<Uploader>().AddSingleton<RestoreExports>().AddSingleton<Jobs>()
            .AddSingleton<RestoreListener>().AddHostedService(services => services.GetRequiredService<RestoreListener>())
            .AddSingleton<Pruner>().AddHostedService(services => services.GetRequiredService<Pruner>())
            .AddSingleton<DeletionMarks>().AddHostedService<Purger>()
            .AddSingleton<Checker>().AddHostedService<Housekeeping>();

        WebApplication app = builder.Build();
        app.MapGrpcService<BackupApi>();
        app.MapGet("/metrics", new SharedMetrics(app.Services.GetRequiredService<CollectorRegistry>(), time).WriteAsync);
        app.MapGet("/healthz", context => context.Response.WriteAsync("Healthy"));
        app.MapGet("/readyz", context => context.Response.WriteAsync("Healthy"));

        // Invalid certificates are reported before the host starts.
        app.Services.GetRequiredService<IObjectStore>();
        try
        {
            _ = options.Tls.IsEnabled ? app.Services.GetRequiredService<CertificateFiles>().Current : null;
        }
        catch (CryptographicException e)
        {
            throw new OptionsException($"--tls-directory: {e.Message}", e);
        }

        return app;
    }

    private static void Listen(KestrelServerOptions kestrel, BackupOptions options)
    {
        kestrel.AddServerHeader = false;
        Listen(kestrel, options.EndPointOf(options.GrpcListen)!, listen =>
        {
            listen.Protocols = HttpProtocols.Http2;
            if (options.Tls.IsEnabled && listen.IPEndPoint is not null)
            {
                listen.UseHttps(Mutual(kestrel.ApplicationServices));
            }
        });
        if (options.EndPointOf(options.MetricsListen) is { } metrics)
        {
            // gRPC rejects HTTP/1.1, so this port does not serve the API.
            Listen(kestrel, metrics, listen => listen.Protocols = HttpProtocols.Http1);
        }
    }

    private static void Listen(KestrelServerOptions kestrel, EndPoint address, Action<ListenOptions> configure)
    {
        if (address is not IPEndPoint)
        {
            // A killed process has left its socket.
            Directory.CreateDirectory(Path.GetDirectoryName(address.ToString())!);
            File.Delete(address.ToString()!);
        }

        ReplaceableConnections connections = new(MaxConnections);
        kestrel.Listen(address, listen =>
        {
            listen.Use(next => async connection =>
            {
                Action leave = connections.Enter((connection.RemoteEndPoint as IPEndPoint)?.Address, connection.Abort);
                try
                {
                    await next(connection);
                }
                finally
                {
                    leave();
                }
            });
            configure(listen);
        });
    }

    /// <summary>Reads the certificates at each handshake, so that a renewal applies to the next connection.</summary>
    private static TlsHandshakeCallbackOptions Mutual(IServiceProvider services) => new()
    {
        OnConnection = context =>
        {
            CertificateSet set = services.GetRequiredService<CertificateFiles>().Current;
            return new(new SslServerAuthenticationOptions
            {
                ServerCertificateContext = set.Context,
                ClientCertificateRequired = true,
                CertificateChainPolicy = CertificateSet.OfflinePolicy(),
                RemoteCertificateValidationCallback = (_, peer, chain, _) =>
                {
                    string? distrust = peer is X509Certificate2 shown ? set.Distrust(shown, chain?.ChainPolicy.ExtraStore) : "missing";
                    if (distrust is not null)
                    {
                        services.GetRequiredService<ILogger<CallerCheck>>()
                            .Rejected($"{context.Connection.RemoteEndPoint}", Printable.Of($"its certificate is {distrust}"));
                    }

                    return distrust is null;
                },
            });
        },
    };
}
