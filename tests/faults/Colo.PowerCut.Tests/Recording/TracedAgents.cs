using Colo.Contracts;
using Colo.Testing;
using Grpc.Net.Client;

namespace Colo.PowerCut.Tests;

/// <summary>
/// Real agents under one strace, which records their file changes with all data. They get a fake boot ID, so that recovery sees a
/// reboot.
/// </summary>
public sealed class TracedAgents : IAsyncDisposable
{
    private const string Calls =
        "openat,open,creat,write,writev,pwrite64,pwritev,pwritev2,ftruncate,truncate,fallocate,fsync,fdatasync,sync,syncfs,sync_file_range,"
        + "rename,renameat,renameat2,link,linkat,symlink,symlinkat,unlink,unlinkat,rmdir,mkdir,mkdirat,"
        + "copy_file_range,sendfile,splice,statx,"
        + "io_uring_setup";

    private readonly RecordedRun run;
    private readonly string root;
    private readonly Dictionary<string, GrpcChannel> channels = new(StringComparer.Ordinal);
    private RunningTool? strace;

    private TracedAgents(RecordedRun run)
    {
        (this.run, root) = (run, run.Root);
        foreach (string node in run.Nodes)
        {
            channels[node] = AgentUnderTest.OpenChannel(Path.Combine(root, node, "grpc.sock"));
        }
    }

    private const string RecordedBoot = "11111111-2222-4333-8444-555555555555";

    public string TracePath => Path.Combine(root, "trace");

    public Contracts.Agent.AgentClient A => ClientOf("a");

    public Contracts.Agent.AgentClient B => ClientOf("b");

    public Contracts.Agent.AgentClient ClientOf(string node) => new(channels[node]);

    public string PoolOf(string node) => Path.Combine(root, node, "pool");

    public string Records => RecordsOf(root);

    public string GuestUri(string node, string uid) => $"nbd+unix:///{uid}?socket={Path.Combine(root, node, "s", uid + ".sock")}";

    public static string RecordsOf(string root) => Path.Combine(root, "records");

    /// <summary>The arguments of both the recorded and the recovering agents.</summary>
    public static IReadOnlyList<string> Arguments(RecordedRun run, string node, string sockets) =>
        new AgentCommandLine(node, Path.Combine(run.Root, node))
    {
        SocketDirectory = Path.Combine(sockets, "s"),
        GrpcAddress = "unix:" + Path.Combine(sockets, "grpc.sock"),

        // With three copies, a recovered primary finds its peers at their former addresses.
        ReplicationAddress = run.Nodes.Count > 2 ? "unix:" + Path.Combine(run.Root, node + ".sock") : "127.0.0.1:0",
    }.Arguments("--arbiter-directory", RecordsOf(run.Root), "--retry-interval", "50ms");

    public static async Task<TracedAgents> StartAsync(RecordedRun run)
    {
        TracedAgents agents = new(run);
        try
        {
            await agents.StartAsync();
            return agents;
        }
        catch
        {
            await agents.DisposeAsync();
            throw;
        }
    }

    public async Task KillAsync(string node) => await SignalAsync(node, "KILL");

    /// <summary>Ends the agent and restarts it within the same recording.</summary>
    public async Task RestartAsync(string node, string signal = "TERM")
    {
        await SignalAsync(node, signal);
        await StartAgainAsync(node);
    }

    public async Task StartAgainAsync(string node)
    {
        await strace!.Process.StandardInput.WriteLineAsync(node);
        Contracts.Agent.AgentClient client = new(channels[node]);
        await Eventually.TrueAsync(() => AnswersAsync(client), $"agent {node} answers again");
    }

    /// <summary>Shuts the remaining agents down and returns the recording.</summary>
    public async Task<SystemCallLog> EndAsync(params string[] stillRunning)
    {
        foreach (string node in stillRunning)
        {
            await SignalAsync(node, "TERM");
        }

        strace!.Process.StandardInput.Close();
        await strace.WaitAsync();
        return StraceLog.Parse(File.ReadLines(TracePath));
    }

    public async ValueTask DisposeAsync()
    {
        foreach (GrpcChannel channel in channels.Values)
        {
            channel.Dispose();
        }

        await (strace?.DisposeAsync() ?? ValueTask.CompletedTask);
    }

    private async Task StartAsync()
    {
        // An installation creates these directories before the agent starts.
        Directory.CreateDirectory(Records);
        foreach (string node in run.Nodes)
        {
            Directory.CreateDirectory(PoolOf(node));
        }

        string boot = Path.Combine(root, "boot_id");
        await File.WriteAllTextAsync(boot, RecordedBoot + "\n");
        string agents = string.Join('\n', run.Nodes.Select(node =>
            $"start_{node}() {{ life {node} {AgentCommandLine.Program} "
            + string.Join(' ', Arguments(run, node, Path.Combine(root, node))) + $" & }}; start_{node}"));

        // Each line of the standard input names an agent that starts again.
        string script = $$"""
            life() { echo $BASHPID >{{root}}/$1.pid; shift; exec "$@"; }
            {{agents}}
            while read -r node; do "start_$node"; done
            wait
            """;
        string launcher = Path.Combine(root, "agents.sh");
        await File.WriteAllTextAsync(launcher, script);
        strace = RunningTool.Start("unshare", [
            .. Environment.IsPrivilegedProcess ? Array.Empty<string>() : ["--map-root-user"],
            "--mount", "bash", "-euc",
            $"mount --bind {boot} /proc/sys/kernel/random/boot_id; "
                + $"exec strace -f --seccomp-bpf -y -xx -v -s 33554432 --timestamps=unix,ns "
                + $"-o {TracePath} -e trace={Calls} bash {launcher}",
        ]);
        foreach (string node in channels.Keys)
        {
            Contracts.Agent.AgentClient client = new(channels[node]);
            await Eventually.TrueAsync(() => AnswersAsync(client), $"agent {node} answers");
        }
    }

    private async Task<bool> AnswersAsync(Contracts.Agent.AgentClient client)
    {
        if (strace!.Process.HasExited)
        {
            throw new InvalidOperationException($"the recording ended:\n{strace.Output}\n{strace.Error}");
        }

        return await AgentUnderTest.AnswersAsync(client);
    }

    private async Task SignalAsync(string node, string signal)
    {
        string pid = (await File.ReadAllTextAsync(Path.Combine(root, node + ".pid"))).Trim();
        (await Tool.RunAsync("/bin/kill", "-" + signal, pid)).EnsureSuccess();
        await Eventually.TrueAsync(() => !IsAlive(pid), $"agent {node} has ended");
    }

    private static bool IsAlive(string pid)
    {
        try
        {
            // A zombie waits for its shell; it writes nothing any more.
            return !File.ReadAllText($"/proc/{pid}/stat").Contains(") Z", StringComparison.Ordinal);
        }
        catch (Exception e) when (e is IOException)
        {
            return false;
        }
    }
}
