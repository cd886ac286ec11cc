using Colo.Contracts;
using Colo.Control;
using Colo.Hosting;
using Colo.Kubernetes;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;
using Colo.Operator.ControlPlane;
using Colo.Operator.Csi;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.DeadMounts;
using Colo.Operator.Drains;
using Colo.Operator.Drills;
using Colo.Operator.Keepers;
using Colo.Operator.LostNodes;
using Colo.Operator.Nodes;
using Colo.Operator.Options;
using Colo.Operator.Schedules;
using Colo.Operator.Site;
using Colo.Operator.Snapshots;
using Colo.Operator.Standbys;
using Colo.Operator.Tls;
using Colo.Operator.VmAccess;
using Colo.Operator.Vms;
using Colo.Operator.Vms.Disks;
using Colo.Operator.Vms.Policies;
using Colo.Operator.Vms.Room;
using Colo.Operator.Vms.Services;
using Colo.Operator.Volumes;
using Colo.Operator.Volumes.Adoption;
using Colo.Operator.Volumes.Consumers;
using Colo.Operator.Volumes.Quiesce;
using Colo.Operator.Volumes.Requests;
using Colo.Operator.Volumes.Status;
using Microsoft.AspNetCore.Diagnostics.HealthChecks;
using Microsoft.AspNetCore.Server.Kestrel.Core;
using Prometheus;
using k8s;

namespace Colo.Operator.Hosting;

public static class OperatorHost
{
    public static WebApplication Build(OperatorOptions options, Action<IServiceCollection>? replace = null)
    {
        // There are no configuration files, so disable the file watcher.
        WebApplicationBuilder builder = WebApplication.CreateSlimBuilder(new WebApplicationOptions
        {
            ApplicationName = "colo-operator",
            ContentRootPath = AppContext.BaseDirectory,
            Args = ["--hostBuilder:reloadConfigOnChange=false"],
        });

        // Ignore appsettings.json and ASPNETCORE_ variables.
        builder.Configuration.Sources.Clear();
        builder.Services.AddSingleton(options).AddSingleton(TimeProvider.System);
        builder.Logging.UseProgramLog(options.LogFormat);
        builder.Logging.AddFilter("Grpc", LogLevel.Critical);
        builder.Logging.AddFilter("System.Net.Http", LogLevel.Warning);
        builder.AddOperatorListener(options);
        builder.Services.AddCluster(options);
        builder.Services.AddAgents(options);
        builder.Services.AddVolumes();
        builder.Services.AddPodRecovery(options);
        builder.Services.AddSnapshots();
        builder.Services.AddDrains(options);
        builder.Services.AddBackups(options);
        builder.Services.AddNodes();
        builder.Services.AddVms(options);
        builder.Services.AddDrills();
        builder.Services.AddLeadership(options);
        builder.Services.AddProvisioning(options);
        builder.Services.AddSnapshotting(options);
        builder.Services.AddStandbys(options);
        replace?.Invoke(builder.Services);

        WebApplication app = builder.Build();
        SharedMetrics metrics = new(Prometheus.Metrics.DefaultRegistry, TimeProvider.System)
        {
            Filter = all => app.Services.GetRequiredService<LeaderElection>().IsLeader ? all : PausedMetrics.WithoutObjects(all),
        };
        app.MapGet("/metrics", metrics.WriteAsync);
        app.MapHealthChecks("/readyz");
        app.MapHealthChecks("/healthz", new HealthCheckOptions { Predicate = _ => false });
        return app;
    }

    private static void AddCluster(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<IKubernetes>(s => KubernetesConnection.Open(
            Kubeconfig.Find(options.Kubeconfig),
            new ReplyLimit(ResourceVolumes.MaxRecordReplyBytes),
            new ApiTransport(s.GetRequiredService<TimeProvider>()).LogTo(s.GetRequiredService<ILogger<ApiTransport>>())));
        services.AddSingleton(s => new WorkQueue(
            VolumeController.Name, new WorkQueueOptions { MaxDelay = TimeSpan.FromSeconds(10) }, s.GetRequiredService<TimeProvider>()));
        services.AddSingleton<ClusterWatch>();
        services.AddSingleton<NodeInventory>();
        services.AddSingleton(s => new EventRecorder(
            s.GetRequiredService<IKubernetes>(), new EventRecorderOptions { Component = "colo-operator", Instance = options.Identity },
            s.GetRequiredService<TimeProvider>(), s.GetRequiredService<ILogger<EventRecorder>>()));
        services.AddSingleton<VolumeEventSender>();
    }

    private static void AddAgents(this IServiceCollection services, OperatorOptions options)
    {
        if (options.Tls.IsEnabled)
        {
            services.AddSingleton(options.Tls).AddSingleton<CertificateFiles>();
            services.AddSingleton(s => new AgentTls(() => s.GetRequiredService<CertificateFiles>().Current)
            {
                AgentNames = options.Tls.AgentNames,
                NodeNamesRequired = options.Tls.NodeNamesRequired,
            });
        }

        // Hosted services start in order, and the later ones need the certificate.
        if (options.ManagesAuthority)
        {
            services.AddHostedService<ManagedAuthority>();
        }

        if (options.KeeperDaemonSet.Length > 0)
        {
            services.AddSingleton<IControllerSource, KeeperRollout>();
        }

        if (options.SignsCertificates)
        {
            services.AddSingleton<IControllerSource, AgentCertificateSigner>();
        }

        services.AddSingleton(s => new AgentWatcher(
            new AgentWatcherOptions { Tls = s.GetService<AgentTls>() }, s.GetRequiredService<TimeProvider>(),
            s.GetRequiredService<ILogger<AgentWatcher>>()));
        services.AddSingleton<IAgents>(s => s.GetRequiredService<AgentWatcher>());
    }

    private static void AddVolumes(this IServiceCollection services)
    {
        services.AddSingleton(Prometheus.Metrics.DefaultRegistry);
        services.AddSingleton<VolumeMetrics>();
        services.AddSingleton<VolumeSessions>();
        services.AddSingleton<FinalizerUpdater>();
        services.AddSingleton<StatusPublisher>();
        services.AddSingleton<RequestHandler>();
        services.AddSingleton<KubeVirtQuiesce>();
        services.AddSingleton<GuestFinder>();
        services.AddSingleton<QuiescedCheckpoint>();
        services.AddSingleton<EventReporter>();
        services.AddSingleton<UnreachableAgents>();
        services.AddSingleton<PodChecker>();
        services.AddSingleton<DataSources>().AddSingleton<IVolumeInput>(s => s.GetRequiredService<DataSources>());
        services.AddSingleton<IVolumeUser>(s => s.GetRequiredService<DataSources>());
        services.AddSingleton<VolumeUsers>().AddSingleton<IVolumeInput>(s => s.GetRequiredService<VolumeUsers>());
        services.AddSingleton<UnreadPools>();
        services.AddSingleton<FormerCopies>();
        services.AddSingleton<Adopter>();
        services.AddSingleton<WorkerLimit>();
        services.AddSingleton<FeatureReports>();
        services.AddSingleton<IVolumeCondition, ControlPlaneCondition>();
        services.AddSingleton<VolumeInputs>().AddSingleton<VolumeAdmission>().AddSingleton<VolumeReports>();
        services.AddSingleton<VolumeWorker>();
        services.AddSingleton<IControllerSource, VolumeController>();
        services.AddSingleton<IControllerSource, SiteController>();
    }

    private static void AddPodRecovery(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<DeadMountStatus>().AddSingleton<IVolumeCondition>(s => s.GetRequiredService<DeadMountStatus>());
        if (options.Csi)
        {
            services.AddSingleton<ClaimUsers>();
            services.AddSingleton<IControllerSource, DeadMountController>();
        }

        if (options.FreePodsOfLostNodes)
        {
            services.AddSingleton<KubeletLeases>();
            services.AddSingleton<StrandedPods>();
            services.AddSingleton<IControllerSource, LostNodeController>();
        }
    }

    private static void AddNodes(this IServiceCollection services)
    {
        services.AddSingleton<CopyLists>();
        services.AddSingleton<LiveVolumes>();
        services.AddSingleton<Orphans>();
        services.AddSingleton<NodeDescriber>();
        services.AddSingleton<ClusterAddresses>();
        services.AddSingleton<NodeConfigurator>();
        services.AddSingleton<IControllerSource>(all => all.GetRequiredService<NodeConfigurator>());
        services.AddSingleton<IControllerSource, NodePublisher>();
        services.AddSingleton<IControllerSource, RemovedNodes>();
        services.AddSingleton<IControllerSource, RestoreHolds>();
    }

    private static void AddSnapshots(this IServiceCollection services)
    {
        services.AddSingleton<SnapshotWatch>().AddSingleton<SnapshotQueues>().AddSingleton<SnapshotVolumes>();
        services.AddSingleton<SnapshotSources>().AddSingleton<SnapshotGuard>().AddSingleton<SnapshotMetrics>();
        services.AddSingleton<IVolumeInput>(s => s.GetRequiredService<SnapshotSources>());
        services.AddSingleton<IVolumeInput>(s => s.GetRequiredService<SnapshotGuard>());
        services.AddSingleton<IVolumeCondition>(s => s.GetRequiredService<SnapshotGuard>());
        services.AddSingleton<SnapshotCutter>().AddSingleton<SnapshotReverts>().AddSingleton<SnapshotPublisher>();
        services.AddSingleton<SnapshotDefinitions>().AddSingleton<SnapshotWorker>().AddSingleton<IControllerSource, SnapshotControllers>();
    }

    private static void AddDrains(this IServiceCollection services, OperatorOptions options)
    {
        if (options.DrainGuard.Length > 0)
        {
            services.AddSingleton<DrainGuards>();
            services.AddSingleton<DrainConsent>();
            services.AddSingleton<OperatorPods>();
            services.AddSingleton<IControllerSource, DrainController>();
        }
    }

    private static void AddBackups(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<BackupTargets>().AddSingleton<ScheduledExpiries>();
        services.AddSingleton<IControllerSource, BackupMetrics>();
        services.AddSingleton<IControllerSource, CatalogController>();
        if (options.BackupTargets.Count > 0)
        {
            services.AddSingleton<BackupTagger>().AddSingleton<BackupKeeping>();
            services.AddSingleton<ISnapshotBackups, SnapshotBackups>();
        }
    }

    private static void AddVms(this IServiceCollection services, OperatorOptions options)
    {
        // The names of these metrics are always exported, because the alerts and dashboards use them.
        services.AddSingleton(new VmMetrics(Prometheus.Metrics.DefaultRegistry));
        if (options.Vm.IsEnabled)
        {
            services.AddSingleton<VmWatch>();
            services.AddSingleton<IVolumeInput, DiskGroups>().AddSingleton<IVolumeUser, DiskUsers>();
            services.AddSingleton<VmObjects>();
            services.AddSingleton<AntiAffinityGroups>();
            services.AddSingleton<VmRooms>();
            services.AddSingleton<NodeUsage>().AddSingleton<IControllerSource>(s => s.GetRequiredService<NodeUsage>());
            services.AddSingleton<ISnapshotVms, SnapshotVms>();
            services.AddSingleton<IControllerSource, VmController>();
            services.AddSingleton<IControllerSource, VmServiceController>();
            services.AddSingleton<VmPolicyController>().AddSingleton<IControllerSource>(s => s.GetRequiredService<VmPolicyController>());
        }

        if (options.Vm.AccessListen is not null)
        {
            services.AddSingleton<ApiRegistration>().AddHostedService(s => s.GetRequiredService<ApiRegistration>());
            services.AddSingleton<AgentTunnels>().AddSingleton<Subresources>().AddSingleton<AccessEndpoint>();
            services.AddHostedService<AccessListener>();
        }
    }

    private static void AddProvisioning(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<DeletionGuard>();
        if (options.Csi)
        {
            services.AddSingleton<NamespaceLimit>();
            services.AddSingleton<DriverVolumes>();
            services.AddSingleton<StorageWatch>();
            services.AddSingleton<ReleasedSources>();
            services.AddSingleton<IControllerSource, FormerProvisioner>();
            services.AddSingleton<IControllerSource, DeletedClaims>();
            services.AddSingleton<IControllerSource, DriverLabels>();
            services.AddSingleton<IControllerSource, Provisioner>();
            services.AddSingleton<IControllerSource, Resizer>();
            services.AddSingleton<IControllerSource, ClassPublisher>();
        }
        else
        {
            services.AddSingleton<IControllerSource, FormerClaims>();
        }

        if (options.CsiSocket.Length > 0)
        {
            services.AddSingleton<ControllerService>();
            services.AddHostedService<CsiSocket>();
        }
    }

    private static void AddSnapshotting(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<ServedTypes>().AddSingleton<RestoreSources>()
            .AddSingleton(new ScheduleMetrics(Prometheus.Metrics.DefaultRegistry));
        if (options.Csi)
        {
            services.AddSingleton<DriverSnapshots>();
            services.AddSingleton<PendingRestores>().AddSingleton<IPendingRestores>(s => s.GetRequiredService<PendingRestores>());
            services.AddSingleton<SnapshotCalls>().AddSingleton<GroupControllerService>();
            services.AddSingleton<CloneSnapshots>().AddSingleton<IControllerSource>(s => s.GetRequiredService<CloneSnapshots>());
            services.AddSingleton<ClaimSchedules>().AddSingleton<IControllerSource, ScheduleController>();
            services.AddSingleton<IControllerSource, SnapshotClasses>();
            services.AddSingleton<IControllerSource, Snapshotter>();
        }
    }

    /// <summary>It follows the snapshots, because its source of a fill replaces theirs.</summary>
    private static void AddStandbys(this IServiceCollection services, OperatorOptions options)
    {
        services.AddSingleton<OutageLease>().AddSingleton<SiteGuard>().AddSingleton<ISiteHolds>(s => s.GetRequiredService<SiteGuard>());
        services.AddSingleton<IControllerSource>(s => s.GetRequiredService<SiteGuard>());
        services.AddSingleton<IVolumeInput>(s => s.GetRequiredService<SiteGuard>());
        services.AddSingleton<IVolumeCondition>(s => s.GetRequiredService<SiteGuard>()).AddSingleton<IVolumeCondition, BackupReach>();
        services.AddSingleton<StandbyWatch>().AddSingleton<StandbyVms>().AddSingleton<RequestCheck>();
        services.AddSingleton<StandbySources>().AddSingleton<IVolumeInput>(s => s.GetRequiredService<StandbySources>());
        services.AddSingleton<UnitObserver>().AddSingleton<UnitExecutor>().AddSingleton<IControllerSource, StandbyController>();
        services.AddSingleton<IControllerSource, StandbyMetrics>();
        if (options.Csi)
        {
            services.AddSingleton<StandbyClaims>();
        }
    }

    private static void AddLeadership(this IServiceCollection services, OperatorOptions options)
    {
        if (options.LeaderElect)
        {
            services.AddSingleton<Rehearsal>();
        }

        services.AddSingleton<LeaderElection>();
        services.AddHostedService<LeadingService>();
        services.AddHealthChecks().AddCheck<OperatorHealth>("ready");
        services.Configure<HostOptions>(host => host.ShutdownTimeout = options.FinishTimeout + TimeSpan.FromSeconds(10));
    }

    private static void AddOperatorListener(this WebApplicationBuilder builder, OperatorOptions options) =>
        builder.WebHost.ConfigureKestrel(kestrel =>
        {
            kestrel.AddServerHeader = false;
            MetricsLimits.Apply(kestrel.Limits);
            kestrel.Listen(DualStack.Widen(options.MetricsListen, options.PodIps), listen =>
            {
                listen.Protocols = HttpProtocols.Http1;
                listen.ReplaceConnections();
            });
        });
}
