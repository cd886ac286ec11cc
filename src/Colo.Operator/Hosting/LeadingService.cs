using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.LostNodes;
using Colo.Operator.Options;
using Colo.Operator.Tls;
using Colo.Operator.Volumes;
using k8s.Models;

namespace Colo.Operator.Hosting;

/// <summary>Watches the cluster even as a standby. Stops the process if the Lease is lost or a watch of the cluster ends.</summary>
internal sealed class LeadingService(
    ClusterWatch cluster,
    SnapshotWatch snapshots,
    EventRecorder recorder,
    VolumeEventSender events,
    LeaderElection election,
    OperatorOptions options,
    IHostApplicationLifetime lifetime,
    TimeProvider time,
    ILogger<LeadingService> log,
    IEnumerable<IControllerSource> features,
    KubeletLeases? kubelets = null,
    Rehearsal? rehearsal = null) : BackgroundService
{
    private volatile bool isReconciling;

    protected override async Task ExecuteAsync(CancellationToken stoppingToken)
    {
        cluster.Unreadable += o => events.Unreadable(o);

        // A drain starts a switchover and evicts the leader at the same time. The guest would wait for the next leader, so this one
        // finishes first. It needs its informers and its Lease until then.
        using CancellationTokenSource end = new();
        await using CancellationTokenRegistration stopping =
            stoppingToken.Register(() => end.CancelAfter(isReconciling ? options.FinishTimeout : TimeSpan.Zero));
        try
        {
            await Together.RunAsync(
                end.Token, WatchAsync, recorder.RunAsync,
                token => election.RunAsync(leading => LeadAsync(stoppingToken, leading), token));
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

    /// <summary>A new leader then already knows how long each agent and each kubelet has been silent.</summary>
    private Task WatchAsync(CancellationToken token) => Together.RunAsync(
        token, cluster.RunAsync, snapshots.RunAsync, end => kubelets?.RunAsync(end) ?? Task.Delay(Timeout.Infinite, end),
        end => rehearsal?.RunAsync(end) ?? Task.Delay(Timeout.Infinite, end));

    /// <summary>Signing starts at once, because an agent without a certificate is unreachable.</summary>
    private Task LeadAsync(CancellationToken stop, CancellationToken token)
    {
        ControllerHost host = new(election.WaitUntilLeadingAsync, time, log);
        ILookup<bool, ControllerDefinition> signs =
            features.SelectMany(feature => feature.DefineControllers()).ToLookup(c => c.Name == AgentCertificateSigner.Name);
        return Together.RunAsync(token, end => host.RunAsync(signs[true], stop, end), end => DriveAsync(host, signs[false], stop, end));
    }

    private async Task DriveAsync(
        ControllerHost host, IEnumerable<ControllerDefinition> controllers, CancellationToken stop, CancellationToken token)
    {
        await cluster.Heard.WaitAsync(token);
        log.Leads(options.Identity, options.WatchNamespaces.Count == 0 ? "all namespaces" : string.Join(", ", options.WatchNamespaces));
        isReconciling = true;
        await host.RunAsync(controllers, stop, token);
    }
}
