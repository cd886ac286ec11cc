using System.Net.Sockets;
using Colo.Contracts;
using Grpc.Core;
using Grpc.Net.Client;

namespace Colo.Testing;

/// <summary>A real colo-agent, by default in its own process. A restart keeps its directory and its ports.</summary>
public sealed class AgentUnderTest : IAsyncDisposable
{
    private readonly AgentCommandLine commandLine;
    private readonly IReadOnlyList<string> extra;
    private RunningTool? process;
    private HostedProgram? hosted;

    /// <summary>Prepares an agent without starting it.</summary>
    /// <param name="node">The node's name.</param>
    /// <param name="root">The agent's own directory.</param>
    /// <param name="extra">More arguments.</param>
    /// <param name="grpcPort">If null, gRPC uses a unix socket.</param>
    /// <param name="pool">If null, the pool is in the agent's own directory.</param>
    public AgentUnderTest(string node, string root, IReadOnlyList<string> extra, int? grpcPort = null, string? pool = null)
    {
        Directory.CreateDirectory(root);
        (this.extra, GrpcPort) = (extra, grpcPort.GetValueOrDefault());
        commandLine = new(node, root)
        {
            ReplicationAddress = $"127.0.0.1:{LoopbackPort.FindFree()}",
            MetricsAddress = $"127.0.0.1:{LoopbackPort.FindFree()}",
        };
        commandLine = commandLine with { PoolDirectory = pool ?? commandLine.PoolDirectory };
        if (grpcPort is not null)
        {
            commandLine = commandLine with { GrpcAddress = $"127.0.0.1:{grpcPort}" };
        }

        Channel = grpcPort is null ? OpenChannel(GrpcSocket) : GrpcChannel.ForAddress($"http://{GrpcAddress}");
        Client = new(Channel);
    }

    /// <summary>Directory of the record files. Empty if the agent has none.</summary>
    public string ArbiterDirectory { get; init; } = "";

    /// <summary>A command that runs the agent, such as setpriv. Applies to the next start.</summary>
    public IReadOnlyList<string> Launcher { get; set; } = [];

    /// <summary>Runs the agent in the test's process, where it cannot be killed or frozen. Applies to the next start.</summary>
    public ProgramHost? Host { get; set; }

    /// <summary>Applies to the next start. Null means the machine's clock.</summary>
    public SkewedClock? Clock { get; set; }

    /// <summary>Applies to the next start.</summary>
    public string PoolName { get; set; } = "default";

    /// <summary>Directory of a second pool. Applies to the next start.</summary>
    public string? OtherPool { get; set; }

    public GrpcChannel Channel { get; }

    public Agent.AgentClient Client { get; }

    public string Node => commandLine.Node;

    public string Root => commandLine.Root;

    public string PoolDirectory => commandLine.PoolDirectory;

    public string BufferDirectory => commandLine.BufferDirectory;

    public string SocketDirectory => commandLine.SocketDirectory;

    public string GrpcAddress => commandLine.GrpcAddress;

    public string GrpcSocket => Path.Combine(Root, "grpc.sock");

    public int GrpcPort { get; }

    public string ReplicationAddress => commandLine.ReplicationAddress;

    public string MetricsAddress => commandLine.MetricsAddress;

    /// <summary>The output since the last start or <see cref="ClearLog"/>.</summary>
    public string Log => process is null ? hosted?.Log ?? "" : process.Output + process.Error;

    public int Pid => OwnProcess.Pid;

    public bool HasExited => hosted?.HasExited ?? OwnProcess.Process.HasExited;

    private RunningTool OwnProcess => process ?? throw new InvalidOperationException($"the agent of {Node} has no process of its own");

    /// <summary>Starts an agent in a subdirectory of <paramref name="root"/> and waits until it answers.</summary>
    public static Task<AgentUnderTest> StartAsync(string node, string root, string arbiter, params string[] extra) =>
        StartUnderAsync([], node, root, arbiter, extra);

    public static Task<AgentUnderTest> StartUnderAsync(
        string[] launcher, string node, string root, string arbiter, params string[] extra) =>
        StartNewAsync(launcher, null, node, root, arbiter, extra);

    public static Task<AgentUnderTest> StartInAsync(ProgramHost? host, string node, string root, string arbiter, params string[] extra) =>
        StartNewAsync([], host, node, root, arbiter, extra);

    private static async Task<AgentUnderTest> StartNewAsync(
        string[] launcher, ProgramHost? host, string node, string root, string arbiter, string[] extra)
    {
        // "node-a" gets the directory "a", because the path of the socket directory may have only 31 characters.
        string directory = Path.Combine(root, node.Split('-')[^1]);

        // These tests inject faults into files, and no control plane repairs a secondary that reports one.
        extra = extra.Contains("--self-check-interval") ? extra : [.. extra, "--self-check-interval", "1h"];
        AgentUnderTest agent = new(node, directory, extra) { ArbiterDirectory = arbiter, Launcher = launcher, Host = host };
        try
        {
            await agent.StartAsync();
            return agent;
        }
        catch
        {
            await agent.DisposeAsync();
            throw;
        }
    }

    /// <summary>Waits for two starts. If one fails, it stops the other agent.</summary>
    public static async Task<(AgentUnderTest A, AgentUnderTest B)> BothAsync(Task<AgentUnderTest> a, Task<AgentUnderTest> b)
    {
        try
        {
            await Task.WhenAll(a, b);
            return (await a, await b);
        }
        catch
        {
            foreach (Task<AgentUnderTest> started in new[] { a, b }.Where(t => t.IsCompletedSuccessfully))
            {
                await (await started).DisposeAsync();
            }

            throw;
        }
    }

    public static GrpcChannel OpenChannel(string socketPath) => GrpcChannel.ForAddress("http://localhost", new GrpcChannelOptions
    {
        HttpHandler = new SocketsHttpHandler
        {
            ConnectCallback = async (_, token) =>
            {
                Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
                await socket.ConnectAsync(new UnixDomainSocketEndPoint(socketPath), token);
                return new NetworkStream(socket, ownsSocket: true);
            },
        },
    });

    public static async Task<bool> AnswersAsync(Agent.AgentClient client, DateTime? deadline = null)
    {
        try
        {
            await client.StatusAsync(new StatusRequest(), deadline: deadline);
            return true;
        }
        catch (RpcException)
        {
            return false;
        }
    }

    /// <summary>Starts or restarts the agent and returns at once.</summary>
    public void Launch()
    {
        string[] arguments =
        [
            .. (commandLine with { PoolName = PoolName }).Arguments("--retry-interval", "100ms"),
            .. ArbiterDirectory.Length == 0 ? Array.Empty<string>() : ["--arbiter-directory", ArbiterDirectory],
            .. OtherPool is null ? Array.Empty<string>() : ["--pool", $"other={OtherPool}"],
            .. extra,
        ];
        string[] command = [.. Launcher, AgentCommandLine.Program, .. arguments];
        process = Host is null ? RunningTool.Start(command[0], command[1..], Clock?.Environment) : null;
        hosted = Host is null ? null : new(Host, arguments);
    }

    /// <summary>Starts or restarts the agent and waits until it answers.</summary>
    public Task StartAsync()
    {
        Launch();
        return Eventually.TrueAsync(
            () => HasExited ? throw new InvalidOperationException($"the agent of {Node} exited:\n{Log}") : AnswersAsync(Client),
            $"the agent of {Node} answers");
    }

    /// <summary>Sends SIGKILL and waits for the exit.</summary>
    public async Task KillAsync()
    {
        OwnProcess.Process.Kill();
        await OwnProcess.Process.WaitForExitAsync();
    }

    /// <summary>Sends SIGTERM, or stops a hosted agent in the same way. Returns the exit status.</summary>
    public async Task<int> TerminateAsync()
    {
        if (hosted is not null)
        {
            return await hosted.StopAsync();
        }

        await SignalAsync("TERM");
        return await WaitForExitAsync();
    }

    public void ClearLog() => OwnProcess.ClearOutput();

    public async Task<int> WaitForExitAsync() => (await OwnProcess.WaitAsync()).ExitCode;

    public Task SignalAsync(string signal) => Tool.SignalAsync($"{Pid}", signal);

    public async Task<VolumeStatus> StatusAsync(string uid) => (await Client.StatusAsync(new StatusRequest { Uid = uid })).Volumes.Single();

    /// <summary>Returns null if the agent has no replica of the volume.</summary>
    public async Task<VolumeStatus?> FindStatusAsync(string uid)
    {
        try
        {
            return (await Client.StatusAsync(new StatusRequest { Uid = uid })).Volumes.SingleOrDefault();
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            return null;
        }
    }

    public async Task<string> ScrapeAsync()
    {
        using HttpClient http = new();
        return await http.GetStringAsync($"http://{MetricsAddress}/metrics");
    }

    /// <summary>Waits for a log line. The agent may write it after it has answered the call.</summary>
    public Task LoggedAsync(string text) =>
        Eventually.TrueAsync(() => Log.Contains(text, StringComparison.Ordinal), $"the log has '{text}'");

    /// <summary>Writes the marker of a running flush. A real flush that waits for the kill could count as slow instead.</summary>
    public async Task KillInFlushAsync(string uid)
    {
        await KillAsync();
        await File.WriteAllBytesAsync(Path.Combine(BufferDirectory, Node, uid, "flush.slow.running"), []);
    }

    public string DiskPath(string uid) => Path.Combine(PoolDirectory, uid, "disk.raw");

    public string GuestSocket(string uid) => Path.Combine(SocketDirectory, uid + ".sock");

    public string GuestUri(string uid) => $"nbd+unix:///{uid}?socket={GuestSocket(uid)}";

    public string VmViewUri(string uid) => $"nbd+unix:///{uid}?socket={GuestSocket(uid + "-vmview")}";

    public async ValueTask DisposeAsync()
    {
        Channel.Dispose();
        await (hosted?.StopAsync() ?? Task.CompletedTask);
        if (process is not null)
        {
            if (!HasExited)
            {
                await KillAsync();
            }

            await process.DisposeAsync();
        }
    }
}
