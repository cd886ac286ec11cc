using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Hosting;
using Colo.Operator.Options;
using Colo.Testing;
using Colo.Testing.Kube;
using Grpc.Core;
using k8s;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Hosting;

namespace Colo.Operator.Tests.Kit;

/// <summary>
/// An operator that crashes after a given number of side effects (volume writes or agent calls). The last one takes effect, but the
/// operator never sees its result and does nothing further.
/// </summary>
internal sealed class MortalOperator : IAsyncDisposable
{
    private readonly WebApplication app;
    private bool isDisposed;

    private MortalOperator(WebApplication app, Mortality mortality) => (this.app, Mortality) = (app, mortality);

    public Mortality Mortality { get; }

    public IServiceProvider Services => app.Services;

    /// <summary>If <paramref name="isStep"/> is set, only these writes to the API server count as steps. It gets "METHOD PATH".</summary>
    /// <remarks><paramref name="hangs"/> sees every request to the API server, and selects those that get no answer.</remarks>
    public static async Task<MortalOperator> StartAsync(
        ColoCluster cluster, int steps, Func<string, bool>? isStep = null, string finishTimeout = "0s", Action<string>? log = null,
        Func<HttpRequestMessage, bool>? hangs = null, Action<IServiceCollection>? replace = null, params IReadOnlyList<string> more)
    {
        Mortality mortality = new(steps);
        string[] arguments = cluster.OperatorArguments(
            [$"--metrics-listen=127.0.0.1:{LoopbackPort.FindFree()}", $"--finish-timeout={finishTimeout}", .. more]);
        WebApplication app = OperatorHost.Build(OperatorOptions.Command().Read(arguments), services =>
        {
            services.AddSingleton<IKubernetes>(_ => KubernetesConnection.Open(
                Kubeconfig.Find(cluster.OperatorKubeconfig), new MortalHandler(mortality, isStep ?? IsVolumeWrite, hangs)));
            if (log is not null)
            {
                services.RedirectLog(log);
            }

            if (isStep is null)
            {
                services.AddSingleton<IAgents>(s => new MortalAgents(s.GetRequiredService<AgentWatcher>(), mortality));
            }

            replace?.Invoke(services);
        });
        await app.StartAsync();
        return new(app, mortality);
    }

    /// <summary>Starts an operator that runs until it is disposed.</summary>
    public static Task<MortalOperator> HostAsync(ColoCluster cluster, Action<string>? log, params IReadOnlyList<string> more) =>
        StartAsync(cluster, steps: 1, isStep: _ => false, log: log, more: more);

    /// <summary>Stops the operator as SIGTERM does. The operator has seen the request when this returns its task.</summary>
    public Task StopAsync() =>
        app.Services.GetServices<IHostedService>().OfType<BackgroundService>().Single().StopAsync(CancellationToken.None);

    public async ValueTask DisposeAsync()
    {
        if (isDisposed)
        {
            return;
        }

        isDisposed = true;
        Mortality.Kill();
        using CancellationTokenSource now = new(TimeSpan.FromSeconds(2));
        try
        {
            await app.StopAsync(now.Token);
        }
        catch (OperationCanceledException)
        {
            // A crashed operator does not shut down cleanly.
        }

        await app.DisposeAsync();
    }

    private static bool IsVolumeWrite(string request) => request.Contains("/replicatedvolumes/", StringComparison.Ordinal);
}

/// <summary>Counts steps, and blocks all callers forever after the last one.</summary>
internal sealed class Mortality(int steps)
{
    private readonly TaskCompletionSource died = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private int left = steps;

    public Task Died => died.Task;

    public string LastStep { get; private set; } = "";

    /// <summary>Called with the name of each step that has taken effect, before the operator sees its result.</summary>
    public Action<string>? AfterStep { get; set; }

    public void Kill() => died.TrySetResult();

    public async Task<T> StepAsync<T>(string name, Func<Task<T>> step, CancellationToken token)
    {
        await HoldIfDeadAsync(token);
        T done = await step();
        AfterStep?.Invoke(name);
        if (Interlocked.Decrement(ref left) == 0)
        {
            LastStep = name;
            Kill();
        }

        await HoldIfDeadAsync(token);
        return done;
    }

    public async Task HoldIfDeadAsync(CancellationToken token)
    {
        if (died.Task.IsCompleted)
        {
            await Task.Delay(Timeout.Infinite, token);
        }
    }
}

internal sealed class MortalHandler(Mortality mortality, Func<string, bool> isStep, Func<HttpRequestMessage, bool>? hangs = null)
    : DelegatingHandler
{
    protected override async Task<HttpResponseMessage> SendAsync(HttpRequestMessage request, CancellationToken cancellationToken)
    {
        if (hangs?.Invoke(request) == true)
        {
            await Task.Delay(Timeout.Infinite, cancellationToken);
        }

        string name = $"{request.Method} {request.RequestUri!.AbsolutePath}";
        if (request.Method != HttpMethod.Get && isStep(name))
        {
            return await mortality.StepAsync(name, () => base.SendAsync(request, cancellationToken), cancellationToken);
        }

        await mortality.HoldIfDeadAsync(cancellationToken);
        return await base.SendAsync(request, cancellationToken);
    }
}

internal sealed class MortalAgents(AgentWatcher watcher, Mortality mortality) : IAgents
{
    public bool AnnouncesChanges => watcher.AnnouncesChanges;

    public bool NodesAreClaims => watcher.NodesAreClaims;

    public IReadOnlyCollection<string> NodesOf(string uid) => watcher.NodesOf(uid);

    public IReadOnlyCollection<string> NodesWithFrontOf(string uid) => watcher.NodesWithFrontOf(uid);

    public VolumeStatus? LastReport(string node, string uid) => watcher.LastReport(node, uid);

    public Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        watcher.LookAsync(uid, nodes, token);

    public Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        watcher.PollAsync(uid, nodes, token);

    public Colo.Contracts.Agent.AgentClient Client(string node) => new MortalClient(watcher.Client(node), mortality);
}

internal sealed class MortalClient(Colo.Contracts.Agent.AgentClient inner, Mortality mortality) : Colo.Contracts.Agent.AgentClient
{
    public override Colo.Contracts.Agent.AgentClient For(IEnumerable<VolumeId> volumes) => new MortalClient(inner.For(volumes), mortality);

    public override AsyncUnaryCall<StatusReply> StatusAsync(StatusRequest request, CallOptions options) =>
        inner.StatusAsync(request, options);

    public override AsyncUnaryCall<CheckPromotionReply> CheckPromotionAsync(CheckPromotionRequest request, CallOptions options) =>
        inner.CheckPromotionAsync(request, options);

    public override AsyncUnaryCall<PrepareReply> PrepareAsync(PrepareRequest request, CallOptions options) =>
        Step("Prepare", () => inner.PrepareAsync(request, options), options);

    public override AsyncUnaryCall<VolumeStatus> StartAsync(StartRequest request, CallOptions options) =>
        Step("Start", () => inner.StartAsync(request, options), options);

    public override AsyncUnaryCall<CheckpointReply> CheckpointAsync(CheckpointRequest request, CallOptions options) =>
        Step("Checkpoint", () => inner.CheckpointAsync(request, options), options);

    public override AsyncUnaryCall<VolumeStatus> StopAsync(StopRequest request, CallOptions options) =>
        Step("Stop", () => inner.StopAsync(request, options), options);

    public override AsyncUnaryCall<VolumeStatus> AttachSecondaryAsync(AttachSecondaryRequest request, CallOptions options) =>
        Step("AttachSecondary", () => inner.AttachSecondaryAsync(request, options), options);

    public override AsyncUnaryCall<VolumeStatus> DetachSecondaryAsync(DetachSecondaryRequest request, CallOptions options) =>
        Step("DetachSecondary", () => inner.DetachSecondaryAsync(request, options), options);

    public override AsyncUnaryCall<ReleaseReply> ReleaseAsync(ReleaseRequest request, CallOptions options) =>
        Step("Release", () => inner.ReleaseAsync(request, options), options);

    public override AsyncUnaryCall<DeleteReply> DeleteAsync(DeleteRequest request, CallOptions options) =>
        Step("Delete", () => inner.DeleteAsync(request, options), options);

    private AsyncUnaryCall<T> Step<T>(string name, Func<AsyncUnaryCall<T>> call, CallOptions options) => new(
        mortality.StepAsync(name, async () => await call(), options.CancellationToken),
        Task.FromResult(new Metadata()), () => Grpc.Core.Status.DefaultSuccess, () => [], () => { });
}
