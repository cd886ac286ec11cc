using System.Diagnostics;
using Colo.Control;

namespace Colo.Cli.Installation.Local;

public sealed class AgentProcess(LocalLayout layout, LocalAgent agent)
{
    /// <summary>Only detects a hang. An agent on an emulated machine needs up to a minute.</summary>
    private static readonly TimeSpan StartTimeout = TimeSpan.FromMinutes(2);
    private static readonly TimeSpan StopTimeout = TimeSpan.FromSeconds(25);
    private static readonly TimeSpan HungAfter = TimeSpan.FromSeconds(10);
    private static readonly TimeSpan Poll = TimeSpan.FromMilliseconds(50);

    private readonly BackgroundProcess process = new(layout.AgentPid(agent.Node), layout.AgentLog(agent.Node));

    public string Node => agent.Node;

    public int? Pid => process.Pid;

    public void Start(string binary, LocalState state)
    {
        string[] arguments =
        [
            "--node-name", agent.Node,
            "--socket-directory", layout.Sockets(agent.Node),
            "--memory-buffer-directory", layout.AgentMemoryBuffers(agent.Node),
            "--shared-guest-directory", layout.MemoryBuffers,
            "--arbiter-directory", layout.Records,
            "--grpc-listen", "unix:" + layout.AgentSocket(agent.Node),
            "--replication-listen", "unix:" + layout.ReplicationSocket(agent.Node),
            "--metrics-listen", $"127.0.0.1:{agent.MetricsPort}",

            // The user owns this machine, and may serve images on it.
            "--source-allow", "127.0.0.0/8,::1/128",
            .. LocalState.NodeNames.Where(node => node != agent.Node)
                .SelectMany(peer => new[] { "--peer-address", $"{peer}=unix:{layout.ReplicationSocket(peer)}" }),
            .. state.Pools.SelectMany(pool => new[] { "--pool", $"{pool}={layout.Pool(agent.Node, pool)}" }),
        ];
        process.StartUnlessRunning(binary, arguments);
    }

    public async Task WaitUntilAnsweringAsync(CancellationToken token)
    {
        using AgentConnection connection = new("unix:" + layout.AgentSocket(agent.Node));
        long start = Stopwatch.GetTimestamp();
        while (!await connection.AnswersAsync(token))
        {
            string? fault = process.Pid is null ? "exited during startup"
                : Stopwatch.GetElapsedTime(start) > StartTimeout ? $"did not answer within {StartTimeout.TotalSeconds:0} s"
                : null;
            if (fault is not null)
            {
                throw new CommandException(ExitCode.Failed, $"the agent of {Node} {fault}:{Environment.NewLine}{process.LogTail(15)}");
            }

            await Task.Delay(Poll, token);
        }
    }

    public async Task<bool> AnswersAsync(CancellationToken token)
    {
        using CancellationTokenSource limit = CancellationTokenSource.CreateLinkedTokenSource(token);
        limit.CancelAfter(HungAfter);
        Task answer = WaitUntilAnsweringAsync(limit.Token);
        await answer.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        token.ThrowIfCancellationRequested();
        return answer.IsCompletedSuccessfully;
    }

    public Task<bool> StopAsync(CancellationToken token) => process.StopAsync(StopTimeout, token);

    /// <summary>Kills all processes of the node in one step.</summary>
    public void KillWithVms(LocalState state) =>
        BackgroundProcess.KillGroups(
            VmProcesses.Find(layout, [Node], state.Vms).SelectMany(vm => vm.Pids).Concat(new[] { Pid }.OfType<int>()));

    public Task<bool> KillAsync(CancellationToken token) => process.KillAsync(token);
}
