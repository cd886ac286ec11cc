using System.Collections.Concurrent;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Kube;
using Microsoft.Extensions.DependencyInjection;

namespace Colo.Operator.Tests.Kit;

/// <summary>A two-node cluster for one test. Prints the process logs if the test fails.</summary>
public abstract class ClusterTest(KubeApiServerFixture kube) : IAsyncLifetime
{
    /// <summary>
    /// A leader stops if it has not renewed within two thirds of this. On a busy machine, the first request of a new operator alone can
    /// take over 5 seconds. A standby must still take over within the timeout of a test.
    /// </summary>
    protected const string LeaderLease = "--leader-lease=30s";

    private readonly List<OperatorProcess> operators = [];
    private readonly List<MortalOperator> hostedOperators = [];
    private readonly ConcurrentQueue<string> hostedLog = new();

    protected ColoCluster Cluster { get; set; } = null!;

    /// <summary>The volume that the methods of this class use.</summary>
    protected string VolumeName { get; init; } = "v";

    /// <summary>The initial nodes. Their agents are processes.</summary>
    protected virtual IReadOnlyList<string> Letters => ["a", "b"];

    protected string OperatorLogs => string.Join('\n', [.. operators.Select(one => one.Log), .. hostedLog]);

    public virtual async ValueTask InitializeAsync() =>
        Cluster = await ColoCluster.StartAsync(kube.Server, await kube.NewNamespaceAsync(), Letters);

    protected OperatorProcess StartOperator(params IReadOnlyList<string> more) => Own(Cluster.StartOperator(more));

    /// <summary>The operator ends with the test.</summary>
    protected OperatorProcess Own(OperatorProcess started)
    {
        operators.Add(started);
        return started;
    }

    /// <summary>Runs an operator in the test's process, which costs far less. Disposing it is like a crash.</summary>
    private protected Task<MortalOperator> HostOperatorAsync(params IReadOnlyList<string> more) => HostOperatorAsync(_ => { }, more);

    private protected async Task<MortalOperator> HostOperatorAsync(Action<IServiceCollection> replace, params IReadOnlyList<string> more)
    {
        MortalOperator started =
            await MortalOperator.StartAsync(Cluster, steps: 1, isStep: _ => false, log: hostedLog.Enqueue, replace: replace, more: more);
        hostedOperators.Add(started);
        return started;
    }

    /// <summary>Adds nodes whose agents run in the test's process; see <see cref="Hosted"/>.</summary>
    protected async Task HostNodesAsync(params IReadOnlyList<string> letters)
    {
        foreach (string letter in letters)
        {
            await Cluster.HostNodeAsync(Hosted.Agent, letter);
        }
    }

    /// <summary>Adds a node whose agent is a process, and waits until an operator would find it.</summary>
    protected async Task AddKillableNodeAsync(string letter) =>
        await (await Cluster.AddNodeAsync(letter)).LoggedAsync("is held and renewed");

    /// <summary>Hosts an operator with CSI but without the provisioner, which would act on the claims of other tests.</summary>
    private protected Task<MortalOperator> HostCsiOperatorAsync(params IReadOnlyList<string> more) =>
        HostOperatorAsync(["--csi=true", $"--csi-socket={Cluster.File("csi.sock")}", .. more]);

    /// <summary>A spec that lets a test know in advance which agent it will kill.</summary>
    protected string WithPrimaryOn(string letter) => $"size: 16Mi, placement: {{primaryNode: {Cluster.Node(letter)}}}";

    /// <summary>Creates the volume, waits until it is Protected, and returns its nodes.</summary>
    protected async Task<(string Primary, string Secondary)> ProtectedVolumeAsync(string spec = "size: 16Mi")
    {
        await Cluster.CreateVolumeAsync(VolumeName, spec);
        await Cluster.PhaseAsync(VolumeName, "Protected");
        return await PairAsync();
    }

    protected async Task<(string Primary, string Secondary)> PairAsync() =>
        ((await Cluster.StatusAsync(VolumeName, "currentPrimary"))!, (await Cluster.StatusAsync(VolumeName, "currentSecondary"))!);

    /// <summary>Starts a guest that follows the volume from node to node.</summary>
    protected GuestWriter StartGuest() => GuestWriter.Start(
        async () => await Cluster.StatusAsync(VolumeName, "endpoint.uri") is { } uri ? NbdEndpoint.Parse(uri) : null,
        new()
        {
            RequestTimeout = TimeSpan.FromSeconds(20),
            HandshakeTimeout = TimeSpan.FromSeconds(2),
            ThinkTime = TimeSpan.FromMilliseconds(20),
        });

    protected static void Say(string text) => TestContext.Current.TestOutputHelper?.WriteLine(text);

    public virtual async ValueTask DisposeAsync()
    {
        GC.SuppressFinalize(this);
        string logs = OperatorLogs;
        foreach (OperatorProcess one in operators)
        {
            Say($"---- operator\n{one.Log}");
            await one.DisposeAsync();
        }

        Say($"---- hosted operators\n{string.Join('\n', hostedLog)}");
        foreach (MortalOperator one in hostedOperators)
        {
            await one.DisposeAsync();
        }

        foreach (AgentUnderTest agent in Cluster.Agents.Values)
        {
            Say($"---- {agent.Node}\n{agent.Log}");
        }

        await Cluster.DisposeAsync();
        logs.ShouldShowNoBug();
    }
}
