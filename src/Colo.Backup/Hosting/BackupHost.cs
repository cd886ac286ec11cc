using Colo.Backup.Checks;
using Colo.Backup.Options;
using Colo.Backup.Restic;
using Colo.Backup.Restores;
using Colo.Backup.Retention;
using Colo.Backup.Service;
using Colo.Backup.Sources;
using Colo.Backup.Stores;
using Colo.Backup.Uploads;
using Colo.Backup.Work;
using Colo.Contracts;
using Colo.Hosting;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Prometheus;

namespace Colo.Backup.Hosting;

public static class BackupHost
{
    private const int MaxRequestBytes = 64 << 10;

    /// <summary>For each listener. A new connection replaces an old one, so idle clients cannot lock out the operator or a probe.</summary>
    private const int MaxConnections = 128;

    /// <param name="time">Times the pauses between attempts, the renewal of locks and the search for repositories to prune.</param>
    /// <param name="keyCost">scrypt's N for new repositories. No option lowers it, because it protects the password.</param>
    public static WebApplication Build(BackupOptions options, TimeProvider time, int keyCost = KeyFiles.CostN)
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
                ? new DirectoryStore(Path.GetFullPath(options.Directory), options.DirectoryMarked, options.DirectoryTimeout)
                : new S3Store(options.S3, time))
            .AddSingleton(new KeyFiles(options.PasswordFile, time, keyCost)).AddSingleton<Repositories>().AddSingleton<BackupFiles>()
            .AddSingleton<AgentConnections>().AddSingleton<Uploader>().AddSingleton<RestoreExports>().AddSingleton<Jobs>()
            .AddSingleton<RestoreListener>().AddHostedService(services => services.GetRequiredService<RestoreListener>())
            .AddSingleton<Pruner>().AddSingleton<DeletionMarks>()
            .AddSingleton<Differences>().AddSingleton<PromotionNotes>().AddSingleton<Checker>().AddHostedService<Housekeeping>();
        if (options.Sweep)
        {
            builder.Services.AddHostedService(services => services.GetRequiredService<Pruner>()).AddHostedService<Purger>();
        }

        WebApplication app = builder.Build();
        app.MapGrpcService<BackupApi>();
        app.MapGet("/metrics", new SharedMetrics(app.Services.GetRequiredService<CollectorRegistry>(), time).WriteAsync);
        app.MapGet("/healthz", context => context.Response.WriteAsync("Healthy"));
        app.MapGet("/readyz", context => context.Response.WriteAsync("Healthy"));

        // Invalid certificates are reported before the host starts.
        app.Services.GetRequiredService<IObjectStore>();
        app.Services.GetRequiredService<CertificateFiles>().RequireValid();
        return app;
    }

    private static void Listen(KestrelServerOptions kestrel, BackupOptions options)
    {
        kestrel.AddServerHeader = false;
        kestrel.ListenAnew(options.EndPointOf(options.GrpcListen)!, listen =>
        {
            Configure(listen, HttpProtocols.Http2);
            if (options.Tls.IsEnabled && listen.IPEndPoint is not null)
            {
                ILogger log = kestrel.ApplicationServices.GetRequiredService<ILogger<CallerCheck>>();
                listen.UseMutualTls(
                    kestrel.ApplicationServices.GetRequiredService<CertificateFiles>(),
                    (peer, _, fault) => log.Rejected($"{peer}", Printable.Of($"its certificate is {fault}")));
            }
        });
        if (options.EndPointOf(options.MetricsListen) is { } metrics)
        {
            // gRPC rejects HTTP/1.1, so this port does not serve the API.
            kestrel.ListenAnew(metrics, listen => Configure(listen, HttpProtocols.Http1));
        }
    }

    private static void Configure(ListenOptions listen, HttpProtocols protocols)
    {
        listen.Protocols = protocols;
        new ReplaceableConnections(MaxConnections).Limit(listen, connection => connection.Abort());
    }
}
