using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Events;
using Colo.Operator.LostNodes;
using Colo.Operator.Options;
using Colo.Operator.Provisioning;
using Colo.Operator.Tls;
using Colo.Operator.Volumes;
using k8s.Models;

namespace Colo.Operator.Hosting;

/// <summary>Watches the cluster even as a standby. Stops the process if the Lease is lost or a loop fails.</summary>
internal sealed class LeadingService(
    ClusterWatch cluster,
    WorkQueue queue,
    VolumeWorker worker,
    EventRecorder recorder,
    VolumeEventSender events,
    LeaderElection election,
    OperatorOptions options,
    IHostApplicationLifetime lifetime,
    TimeProvider time,
    ILogger<LeadingService> log,
    LostNodeController? lostNodes = null,
    AgentCertificateSigner? certificates = null,
    StorageControllers? storage = null) : BackgroundService
{
    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        cluster.Unreadable += o => events.Unreadable(o);
        try
        {
            await Together.RunAsync(stoppingToken, WatchAsync, recorder.RunAsync, token => election.RunAsync(LeadAsync, token));
        }
        catch (OperationCanceledException) when (stoppingToken.IsCancellationRequested)
        {
            // Normal shutdown.
        }
        catch (LeadershipLostException e)
        {
            log.LeadershipLost(options.Identity, e.Message);
            Environment.ExitCode = LeaderElectionService.LostExitCode;
        }
        finally
        {
            lifetime.StopApplication();
        }
    }

    private Task WatchAsync(CancellationToken token) =>
        lostNodes is null ? cluster.RunAsync(token) : Together.RunAsync(token, cluster.RunAsync, lostNodes.WatchAsync);

    /// <summary>Signing starts at once, because an agent without a certificate is unreachable.</summary>
    private Task LeadAsync(CancellationToken token) =>
        Together.RunAsync(token, [DriveAsync, .. Loop(certificates, c => c.RunAsync), .. Loop(lostNodes, l => l.RunAsync)]);

    private static Func<CancellationToken, Task>[] Loop<T>(T? optional, Func<T, Func<CancellationToken, Task>> run)
        where T : class => optional is null ? [] : [run(optional)];

    private async Task DriveAsync(CancellationToken token)
    {
        await cluster.Heard.WaitAsync(token);
        log.Leads(options.Identity, options.WatchNamespaces.Count == 0 ? "all namespaces" : string.Join(", ", options.WatchNamespaces));
        Controller volumes = new(queue, worker, new ControllerOptions { Name = "replicatedvolume", Workers = options.Workers }, time, log);
        await (storage is null ? volumes.RunAsync(token) : Together.RunAsync(token, volumes.RunAsync, storage.RunAsync));
    }
}
