using System.Collections.Concurrent;
using Colo.Contracts;
using Grpc.Core;

namespace Colo.Testing;

/// <summary>
/// Agents with a common record directory, used by one test at a time. An agent's first second of CPU time is most of what a test costs,
/// so a later test can take over the agents that still run. They are emptied first. One that cannot be emptied is replaced.
/// </summary>
public sealed class AgentGroup : IAsyncDisposable
{
    /// <summary>An agent rejects a Delete whose term is lower than the replica's.</summary>
    private const long LastTerm = 1_000_000;

    /// <summary>An agent that needs longer for a call is probably frozen.</summary>
    private static readonly TimeSpan CallTimeout = TimeSpan.FromSeconds(10);

    private static readonly List<AgentGroup> Idle = [];

    private readonly TempDirectory directory = new(onTmpfs: true);
    private readonly ConcurrentDictionary<string, AgentUnderTest> agents = new(StringComparer.Ordinal);
    private readonly string[] arguments;
    private readonly ProgramHost? host;
    private bool isReusable;

    static AgentGroup() => AppDomain.CurrentDomain.ProcessExit += (_, _) =>
    {
        while (TakeIdle(_ => true) is { } group)
        {
            group.isReusable = false;
            group.DisposeAsync().AsTask().GetAwaiter().GetResult();
        }
    };

    private AgentGroup(string[] arguments, ProgramHost? host = null) => (this.arguments, this.host) = (arguments, host);

    /// <summary>Contains a directory for each agent.</summary>
    public string Root => directory.Path;

    public string ArbiterDirectory => directory.File("arbiter");

    /// <summary>A group whose agents no other test uses, before or after.</summary>
    public static AgentGroup Create(params string[] arguments) => new(arguments);

    /// <summary>Like <see cref="Create"/>, but the agents run in the test's process.</summary>
    public static AgentGroup CreateIn(ProgramHost host, params string[] arguments) => new(arguments, host);

    /// <summary>Its agents may have served earlier tests. Their logs start anew, but their counters do not.</summary>
    public static AgentGroup Borrow(params string[] arguments)
    {
        AgentGroup group = TakeIdle(idle => idle.arguments.SequenceEqual(arguments, StringComparer.Ordinal)) ?? Create(arguments);
        group.isReusable = true;
        return group;
    }

    /// <summary>Starts the node's agent, unless it runs already.</summary>
    public async Task<AgentUnderTest> StartAsync(string node)
    {
        if (agents.TryGetValue(node, out AgentUnderTest? running))
        {
            // This test or the previous one may have mounted another file system there.
            long totalBytes = new DriveInfo(running.PoolDirectory).TotalSize;
            await Eventually.TrueAsync(
                async () => (await running.Client.StatusAsync(new StatusRequest())).Node.Pools is [{ Healthy: true } pool]
                    && pool.TotalBytes == totalBytes,
                $"the agent of {node} has probed its pool");
            running.ClearLog();
            return running;
        }

        return agents[node] = await AgentUnderTest.StartInAsync(host, node, Root, ArbiterDirectory, arguments);
    }

    /// <summary>Empties or kills each agent, so that its pool can be unmounted.</summary>
    public async Task ClosePoolsAsync()
    {
        foreach (AgentUnderTest agent in agents.Values)
        {
            if (!isReusable || !await TryEmptyAsync(agent))
            {
                agents.TryRemove(agent.Node, out _);
                await agent.DisposeAsync();
            }
        }
    }

    /// <summary>Call it only once. A borrowed group belongs to the next test afterwards.</summary>
    public async ValueTask DisposeAsync()
    {
        await ClosePoolsAsync();
        if (!isReusable)
        {
            directory.Dispose();
            return;
        }

        // Delete the records, the files of agents that are gone, and whatever the test has added.
        DeleteContent(ArbiterDirectory);
        DeleteContent(Root, [ArbiterDirectory, .. agents.Values.Select(agent => agent.Root)]);
        foreach (AgentUnderTest agent in agents.Values)
        {
            DeleteContent(agent.Root, [agent.GrpcSocket, .. DirectoriesOf(agent)]);
        }

        lock (Idle)
        {
            Idle.Add(this);
        }
    }

    private static AgentGroup? TakeIdle(Predicate<AgentGroup> fits)
    {
        lock (Idle)
        {
            AgentGroup? group = Idle.FindLast(fits);
            Idle.RemoveAll(idle => idle == group);
            return group;
        }
    }

    /// <summary>Deletes the agent's volumes. Returns true if it is like a new agent afterwards.</summary>
    private static async Task<bool> TryEmptyAsync(AgentUnderTest agent)
    {
        if (agent is not { HasExited: false, Clock: null, Launcher: [], Host: null, OtherPool: null, PoolName: "default" })
        {
            return false;
        }

        try
        {
            string setAside = Path.Combine(agent.PoolDirectory, ".set-aside");
            if (Directory.Exists(setAside))
            {
                Directory.Delete(setAside, recursive: true);
            }

            foreach (string replica in Directory.GetDirectories(agent.PoolDirectory))
            {
                DeleteRequest request = new() { Volume = new() { Uid = Path.GetFileName(replica), Term = LastTerm }, VolumeDeleted = true };
                await agent.Client.DeleteAsync(request, deadline: DateTime.UtcNow + CallTimeout);
            }

            StatusReply status = await agent.Client.StatusAsync(new StatusRequest(), deadline: DateTime.UtcNow + CallTimeout);
            return status is { Volumes: [], Node: { Stopping: false, BufferMemoryReservedBytes: 0 } }
                && Directory.GetDirectories(agent.PoolDirectory) is []
                && DirectoriesOf(agent).SelectMany(path => Directory.GetFiles(path, "*", SearchOption.AllDirectories))
                    .All(file => Path.GetFileName(file) is ".probe" or ".probe.next.reserve" or ".agent-id");
        }
        catch (Exception e) when (e is RpcException or IOException)
        {
            return false;
        }
    }

    private static string[] DirectoriesOf(AgentUnderTest agent) => [agent.PoolDirectory, agent.BufferDirectory, agent.SocketDirectory];

    private static void DeleteContent(string parent, params string[] kept)
    {
        foreach (string path in Directory.Exists(parent) ? Directory.GetFileSystemEntries(parent) : [])
        {
            if (kept.Contains(path, StringComparer.Ordinal))
            {
                continue;
            }

            if (Directory.Exists(path))
            {
                Directory.Delete(path, recursive: true);
            }
            else
            {
                File.Delete(path);
            }
        }
    }
}
