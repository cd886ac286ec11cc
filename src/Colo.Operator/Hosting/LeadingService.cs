using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.LostNodes;
using Colo.Operator.Options;
using Colo.Operator.Tls;
using Colo.Operator.Volumes;
using k8s.Models;

namespace Colo.Operator.Hosting;

/// <summary>Watches the cluster even as a standby. Stops the process if the Lease is lost or a loop fails.</summary>
internal sealed class LeadingService(
    ClusterWatch cluster,
    SnapshotWatch snapshots,
    WorkQueue queue,
    VolumeWorker worker,
    EventRecorder recorder,
    VolumeEventSender events,
    LeaderElection election,
    OperatorOptions options,
    IHostApplicationLifetime lifetime,
    TimeProvider time,
    ILogger<LeadingService> log,
    IEnumerable<ILeaderLoop> loops,
    LostNodeController? lostNodes = null,
    AgentCertificateSigner? certificates = null) : BackgroundService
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

    private Task WatchAsync(CancellationToken token) =>
        Together.RunAsync(token, [cluster.RunAsync, snapshots.RunAsync, .. Loop(lostNodes, l => l.WatchAsync)]);

    /// <summary>Signing starts at once, because an agent without a certificate is unreachable.</summary>
    private Task LeadAsync(CancellationToken stop, CancellationToken token) => Together.RunAsync(
        token, [together => DriveAsync(stop, together), .. Loop(certificates, c => c.RunAsync), .. Loop(lostNodes, l => l.RunAsync)]);

    private static Func<CancellationToken, Task>[] Loop<T>(T? optional, Func<T, Func<CancellationToken, Task>> run)
        where T : class => optional is null ? [] : [run(optional)];

    private async Task DriveAsync(CancellationToken stop, CancellationToken token)
    {
        await cluster.Heard.WaitAsync(token);
        log.Leads(options.Identity, options.WatchNamespaces.Count == 0 ? "all namespaces" : string.Join(", ", options.WatchNamespaces));
        isReconciling = true;
        Controller volumes = new(queue, worker, new ControllerOptions { Name = "replicatedvolume", Workers = options.Workers }, time, log);

        // VMs are reconciled until the volumes have finished, because the promotion of a VM's disk waits for the VM.
        await Together.RunAsync(
            token, [together => volumes.RunAsync(stop, together), .. loops.Select(l => (Func<CancellationToken, Task>)l.RunAsync)]);
    }
}
