using Colo.Agent.Cluster;
using Colo.Agent.Csi;
using Colo.Agent.Listeners;
using Colo.Agent.Metrics;
using Colo.Agent.Network;
using Colo.Agent.Options;
using Colo.Agent.Pools;
using Colo.Agent.Service;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Hosting;
using Colo.Kubernetes;
using Colo.Replication;
using Microsoft.AspNetCore.Diagnostics.HealthChecks;
using Microsoft.Extensions.Diagnostics.HealthChecks;
using Prometheus;

namespace Colo.Agent.Hosting;

public static class AgentHost
{
    /// <summary>The time for stopping the listeners, after the disks are closed.</summary>
    private static readonly TimeSpan AfterDraining = TimeSpan.FromSeconds(5);

    public static WebApplication Build(AgentOptions options, Action<IServiceCollection>? replace = null)
    {
        // By default the host watches its whole content root for configuration changes. With a pool below it, every guest write would wake
        // the watcher, which halves the rate at queue depth 1.
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder(new WebApplicationOptions
        {
            ApplicationName = "colo-agent",
            ContentRootPath = AppContext.BaseDirectory,
            Args = ["--hostBuilder:reloadConfigOnChange=false"],
        });

        // Ignore appsettings.json and ASPNETCORE_ variables.
        builder.Configuration.Sources.Clear();
        builder.Services.AddSingleton(options).AddSingleton<TlsOptions>(options.Tls).AddSingleton(TimeProvider.System);
        builder.Services.Configure<HostOptions>(host => host.ShutdownTimeout =
            (options.Csi.IsEnabled ? StagedVolumes.StopTime : TimeSpan.Zero) + options.Limits.ShutdownTimeout + AfterDraining);
        builder.Logging.UseProgramLog(options.LogFormat);
        builder.Logging.AddFilter("Grpc", LogLevel.Warning);
        AgentDirectories.Secure(options);
        builder.AddCluster(options);
        builder.AddAgentListeners(options);
        builder.AddNetwork();
        builder.AddPools();
        builder.AddVolumes();
        builder.AddDevices(options);
        builder.AddAgentService();
        builder.AddAgentMetrics();
        builder.AddAgentHealth();
        replace?.Invoke(builder.Services);

        WebApplication app = builder.Build();
        app.Services.GetRequiredService<ClusterAccess>().Transport?.LogTo(app.Services.GetRequiredService<ILogger<ApiTransport>>());
        app.MapGrpcService<AgentService>();
        app.MapGrpcService<InventoryService>();
        app.MapGrpcService<NodeSetupService>();
        app.MapGrpcHealthChecksService();
        app.MapGrpcReflectionService();
        CollectorRegistry registry = app.Services.GetRequiredService<CollectorRegistry>();
        app.MapGet("/metrics", new SharedMetrics(registry, TimeProvider.System).WriteAsync);
        app.MapGet("/usage", app.Services.GetRequiredService<UsageLog>().WriteOfVolumeAsync);
        app.MapHealthChecks("/readyz");
        app.MapHealthChecks("/healthz", new HealthCheckOptions { Predicate = _ => false });
        if (!options.Tls.RequestsCertificate)
        {
            app.Services.GetRequiredService<CertificateFiles>().RequireValid();
        }

        app.Services.GetRequiredService<AgentMetrics>().Register(registry);
        app.Services.GetRequiredService<NodeMetrics>().Register(registry);
        app.Services.GetRequiredService<NetworkMetrics>().Register();
        return app;
    }

    private static void AddCluster(this WebApplicationBuilder builder, AgentOptions options)
    {
        ClusterAccess cluster = ClusterAccess.Open(options);
        builder.Services.AddSingleton(cluster);
        if (options.Tls.RequestsCertificate && !cluster.IsEnabled)
        {
            throw new OptionsException("--tls-signer: needs the Kubernetes API (--kubernetes)");
        }

        if (options.Csi.IsEnabled && !cluster.IsEnabled)
        {
            throw new OptionsException("--csi-kubelet-directory: needs the Kubernetes API (--kubernetes)");
        }

        // This service starts first, because the listeners need the certificate.
        builder.Services.AddHostedService<NodeCertificate>();
        builder.Services.AddSingleton(_ => AgentIdentity.Open(options));
        builder.Services.AddSingleton<RecordStores>();
        builder.Services.AddSingleton<NodeLease>();
        builder.Services.AddHostedService(services => services.GetRequiredService<NodeLease>());
    }

    /// <summary>It starts before the volumes connect, and stops after they have closed.</summary>
    private static void AddNetwork(this WebApplicationBuilder builder)
    {
        builder.Services.AddSingleton<MemoryRelay>().AddSingleton<ReplicationNetwork>().AddSingleton<NetworkMetrics>();
        builder.Services.AddSingleton<GuestArrivals>();
        builder.Services.AddHostedService(services => services.GetRequiredService<ReplicationNetwork>());
    }

    private static void AddPools(this WebApplicationBuilder builder)
    {
        builder.Services.AddSingleton<PoolProbe>();
        builder.Services.AddHostedService(services => services.GetRequiredService<PoolProbe>());
        builder.Services.AddHostedService<SetAsideExpiry>();
        builder.Services.AddSingleton<SetAsideCopies>();
    }

    private static void AddVolumes(this WebApplicationBuilder builder)
    {
        builder.Services.AddSingleton<CertificateFiles>();
        builder.Services.AddSingleton<PeerNames>();
        builder.Services.AddSingleton<ListenerRefusals>();
        builder.Services.AddSingleton<BoundAddresses>();
        builder.Services.AddSingleton<ReplicationExports>();
        builder.Services.AddSingleton<NbdListeners>();
        builder.Services.AddSingleton<BufferMemory>();
        builder.Services.AddSingleton<AgentEnvironment>();
        builder.Services.AddSingleton<IReplicaEnvironment>(services => services.GetRequiredService<AgentEnvironment>());
        builder.Services.AddSingleton<ConsumerGates>();
        builder.Services.AddSingleton<PeerClients>();
        builder.Services.AddSingleton<PrimaryLinks>();
        builder.Services.AddSingleton<GuestEndpoints>();
        builder.Services.AddSingleton<FrontReports>();
        builder.Services.AddSingleton<IVolumeFronts, VolumeFronts>();
        builder.Services.AddSingleton<FillablePrimaries>().AddSingleton<SourceAddresses>().AddSingleton<VolumeFiller>();
        builder.Services.AddSingleton<SnapshotExports>().AddSingleton<SnapshotSessions>().AddSingleton(services => new SnapshotCalls(
            services.GetRequiredService<ReplicaRegistry>().RequireForSnapshots,
            services.GetRequiredService<SnapshotExports>(),
            services.GetRequiredService<PeerClients>().OptionsFor));
        builder.Services.AddSingleton<FilesystemChecks>();
        builder.Services.AddSingleton<ReplicaRegistry>();
        builder.Services.AddSingleton<IReplicaRegistry>(services => services.GetRequiredService<ReplicaRegistry>());
        builder.Services.AddHostedService(services => services.GetRequiredService<ReplicaRegistry>());
        builder.Services.AddHostedService<SelfChecks>();
    }

    /// <summary>These services start before the agent reports its status, so that the first report lists the resumed fronts.</summary>
    private static void AddDevices(this WebApplicationBuilder builder, AgentOptions options)
    {
        if (options.Csi.IsEnabled)
        {
            builder.Services.AddSingleton(options.Csi).AddSingleton<IVolumeLookup, VolumeLookup>().AddSingleton<StagedVolumes>();
            builder.Services.AddHostedService(services => services.GetRequiredService<StagedVolumes>());
            builder.Services.AddHostedService<CsiServer>();
        }
    }

    private static void AddAgentService(this WebApplicationBuilder builder)
    {
        builder.Services.AddGrpc(grpc =>
        {
            grpc.MaxReceiveMessageSize = ListenerLimits.MaxMessageBytes;
            grpc.Interceptors.Add<CallerCheck>();
            grpc.Interceptors.Add<OwnerCheck>();
        });
        builder.Services.AddGrpcReflection();
        builder.Services.AddSingleton<PrepareParser>();
        builder.Services.AddSingleton<NodeReport>();
        builder.Services.AddSingleton<StatusBroadcaster>();
        builder.Services.AddHostedService<StatusPoller>();
        builder.Services.AddSingleton<UsageLog>().AddHostedService(services => services.GetRequiredService<UsageLog>());
        builder.Services.AddSingleton<VmDirectories>();
        builder.Services.AddHostedService(services => services.GetRequiredService<VmDirectories>());
    }

    private static void AddAgentMetrics(this WebApplicationBuilder builder)
    {
        builder.Services.AddSingleton(_ => Prometheus.Metrics.NewCustomRegistry());
        builder.Services.AddSingleton(services => Prometheus.Metrics.WithCustomRegistry(services.GetRequiredService<CollectorRegistry>()));
        builder.Services.AddSingleton<AgentMetrics>();
        builder.Services.AddSingleton<NodeMetrics>();
    }

    private static void AddAgentHealth(this WebApplicationBuilder builder)
    {
        builder.Services.AddGrpcHealthChecks().AddCheck<AgentHealth>("ready");
        builder.Services.Configure<HealthCheckPublisherOptions>(publisher =>
        {
            publisher.Delay = TimeSpan.FromSeconds(1);
            publisher.Period = TimeSpan.FromSeconds(5);
        });
    }
}
