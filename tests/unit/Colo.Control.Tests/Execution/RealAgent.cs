using System.Globalization;
using Colo.Contracts;
using Colo.Control;
using Colo.Linux;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Control.Tests.Execution;

/// <summary>A colo-agent process of one node over a unix socket; a restart keeps its directory and its ports.</summary>
internal sealed class RealAgent : IAsyncDisposable
{
    private readonly string root;
    private readonly string records;
    private readonly int replicationPort = LoopbackPort.FindFree();
    private readonly int metricsPort = LoopbackPort.FindFree();
    private RunningTool? process;

    private RealAgent(string node, string root, string records)
    {
        (Node, this.root, this.records) = (node, root, records);
        Directory.CreateDirectory(root);
        Connection = new AgentConnection(Address);
    }

    public string Node { get; }

    public string Address => "unix:" + Path.Combine(root, "grpc.sock");

    public string PoolDirectory => Path.Combine(root, "pool");

    /// <summary>The test's own, beside whatever is tested.</summary>
    public AgentConnection Connection { get; }

    public static async Task<RealAgent> StartAsync(string node, TempDirectory directory)
    {
        RealAgent agent = new(node, directory.File(node[^1..]), directory.File("records"));
        await agent.StartAsync();
        return agent;
    }

    public async Task StartAsync()
    {
        process = RunningTool.Start("dotnet", [
            "exec", Built.Program("Colo.Agent", "colo-agent.dll"),
            "--node-name", Node,
            "--pool", $"default={PoolDirectory}",
            "--socket-directory", Path.Combine(root, "s"),
            "--memory-buffer-directory", Path.Combine(root, "mem"),
            "--grpc-listen", Address,
            "--replication-listen", $"127.0.0.1:{replicationPort.ToString(CultureInfo.InvariantCulture)}",
            "--metrics-listen", $"127.0.0.1:{metricsPort.ToString(CultureInfo.InvariantCulture)}",
            "--arbiter-directory", records,
            "--retry-interval", "100ms",
        ]);
        await Eventually.TrueAsync(
            async () => process.Process.HasExited
                ? throw new InvalidOperationException($"the agent of {Node} ended:\n{process.Output}{process.Error}")
                : await Connection.AnswersAsync(CancellationToken.None),
            $"the agent of {Node} answers");
    }

    /// <summary>For the message of a test that failed.</summary>
    public async Task<string> DescribeAsync(AgentWatcher feed)
    {
        bool answers = await Connection.AnswersAsync(CancellationToken.None);
        string log = process!.Output + process.Error;
        return $"{Node}: process {(process.Process.HasExited ? "ended" : "runs")}, {(answers ? "answers" : "does not answer")} the test; the feed says " +
            $"'{feed.Describe(Node).Fault ?? "it answers"}'; its log ends\n{log[Math.Max(0, log.Length - 6000)..]}";
    }

    public async Task KillAsync()
    {
        process!.Process.Kill();
        await process.Process.WaitForExitAsync();
    }

    /// <summary>The probe file cannot be made any more. Open files go on.</summary>
    public void ForbidPool()
    {
        string probe = Path.Combine(root, "pool", ".probe");
        File.Delete(probe);
        Directory.CreateDirectory(probe);
    }

    /// <summary>The replica's state file can be read, and not be written any more. Everything else in the pool can be written.</summary>
    public void ForbidState(string uid)
    {
        // As an older version left it: without slots, so that the next write makes a new file.
        AtomicFile state = new(Path.Combine(PoolDirectory, uid, "replica.state"), "replica");
        state.Write(state.Read()!.Bytes.Span);
        Directory.CreateDirectory(state.Path + ".new");
    }

    /// <summary>In both slots of the replica's state file.</summary>
    public void DamageState(string uid)
    {
        string path = Path.Combine(root, "pool", uid, "replica.state");
        byte[] content = File.ReadAllBytes(path);
        content[0] ^= 1;
        content[content.Length / 2] ^= 1;
        File.WriteAllBytes(path, content);
    }

    /// <summary>As after a reboot that did not mount it.</summary>
    public void LosePool()
    {
        Directory.Move(Path.Combine(root, "pool"), Path.Combine(root, "unmounted"));
        Directory.CreateDirectory(Path.Combine(root, "pool"));
    }

    public async Task SignalAsync(string signal) =>
        (await Tool.RunAsync("/bin/kill", "-" + signal, process!.Pid.ToString(CultureInfo.InvariantCulture))).EnsureSuccess();

    public async Task<VolumeStatus?> StatusAsync(string uid)
    {
        try
        {
            return (await Connection.Client.StatusAsync(new StatusRequest { Uid = uid })).Volumes.SingleOrDefault();
        }
        catch (Grpc.Core.RpcException e) when (e.StatusCode == Grpc.Core.StatusCode.NotFound)
        {
            return null;
        }
    }

    public async ValueTask DisposeAsync()
    {
        Connection.Dispose();
        if (process is not null)
        {
            if (!process.Process.HasExited)
            {
                process.Process.Kill();
                await process.Process.WaitForExitAsync();
            }

            await process.DisposeAsync();
        }
    }
}
