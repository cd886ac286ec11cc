using System.Text;
using Colo.Agent.Hosting;
using Colo.Agent.Listeners;
using Colo.Agent.Options;
using Colo.Agent.Volumes;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Testing;
using Grpc.Net.Client;
using Microsoft.AspNetCore.Builder;
using Microsoft.Extensions.DependencyInjection;
using Microsoft.Extensions.Logging;

namespace Colo.PowerCut.Tests;

/// <summary>An in-process agent. It adopts a node's pool after a cut.</summary>
public sealed class RecoveredNode : IAsyncDisposable
{
    private static readonly TimeSpan PeerTimeout = TimeSpan.FromMilliseconds(1500);

    private readonly string root;
    private readonly string node;
    private readonly WebApplication app;
    private readonly ReplicaRegistry catalog;
    private readonly StringBuilder log = new();
    private GrpcChannel? channel;

    private RecoveredNode(RecordedRun run, string node, TimeSpan peerTimeout)
    {
        (this.root, this.node) = (run.Root, node);
        app = Build(
        [
            .. TracedAgents.Arguments(run, node, RunOf(root, node)),
            "--peer-timeout", $"{(int)peerTimeout.TotalMilliseconds}ms",
            "--takeover-timeout", "0", // no other copy takes over here
        ]);
        app.Services.GetRequiredService<ILoggerFactory>().AddProvider(new Collecting(log));
        catalog = app.Services.GetRequiredService<ReplicaRegistry>();
    }

    public string Log
    {
        get
        {
            lock (log)
            {
                return log.ToString();
            }
        }
    }

    /// <summary>Null if the node has no replica.</summary>
    public VolumeStatus? Status => catalog.Status("").SingleOrDefault();

    public ReplicaRegistry Calls => catalog;

    /// <summary>Only after <see cref="ListenAsync"/>.</summary>
    public Contracts.Agent.AgentClient Client => new(channel);

    public string ReplicationAddress => app.Services.GetRequiredService<BoundAddresses>().Replication;

    /// <param name="run">The recording.</param>
    /// <param name="node">One of its nodes.</param>
    /// <param name="hasPeer">
    /// The other node starts too. The peer timeout is then longer, so that a busy machine does not look like a lost peer.
    /// </param>
    public static async Task<RecoveredNode> StartAsync(RecordedRun run, string node, bool hasPeer = false)
    {
        RecoveredNode recovered = new(run, node, hasPeer ? PeerTimeout : TimeSpan.FromMilliseconds(100));
        await recovered.catalog.StartAsync(CancellationToken.None);
        return recovered;
    }

    /// <summary>Starts the whole agent, with its gRPC listener.</summary>
    public static async Task<RecoveredNode> ListenAsync(RecordedRun run, string node)
    {
        RecoveredNode recovered = new(run, node, PeerTimeout);
        await recovered.app.StartAsync();
        recovered.channel = AgentUnderTest.OpenChannel(Path.Combine(RunOf(run.Root, node), "grpc.sock"));
        return recovered;
    }

    /// <summary>Waits until the replica no longer holds requests.</summary>
    public async Task<VolumeStatus> WhenSettledAsync()
    {
        try
        {
            await Eventually.TrueAsync(() => !Status!.Suspended, $"{node} settles");
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}\n{Status}\n{Log}", e);
        }

        return Status!;
    }

    /// <summary>Reads the whole disk as the guest. Returns null if the read fails, or if a fenced primary rejects the guest.</summary>
    public async Task<byte[]?> ReadAsync(long sizeBytes)
    {
        try
        {
            return await ReadAsync("", sizeBytes);
        }
        catch (NbdClientException e) when (e.Kind is NbdClientErrorKind.Refused or NbdClientErrorKind.Unreachable
            && Status is { State: ReplicaState.Fenced or ReplicaState.Faulted })
        {
            // A fenced primary first rejects guests. After the peer timeout it closes its export, and then its socket.
            return null;
        }
    }

    /// <summary>Reads the secondary VM's view.</summary>
    public Task<byte[]?> ReadViewAsync(long sizeBytes) => ReadAsync("-vmview", sizeBytes);

    public async ValueTask DisposeAsync()
    {
        channel?.Dispose();
        await (channel is null ? catalog.StopAsync(CancellationToken.None) : app.StopAsync());
        await app.DisposeAsync();
    }

    private async Task<byte[]?> ReadAsync(string suffix, long sizeBytes)
    {
        string socket = Path.Combine(RunOf(root, node), "s", RecordedRun.Uid + suffix + ".sock");
        await using NbdClientDevice guest = await NbdClient.ConnectAsync($"nbd+unix:///{RecordedRun.Uid}?socket={socket}");
        byte[] disk = new byte[sizeBytes];
        return await guest.ReadAsync(0, disk) == Blocks.BlockStatus.Ok ? disk : null;
    }

    private static string RunOf(string root, string node) => Path.Combine(root, "r" + node);

    /// <summary>Silences the console, because hundreds of agents would bury the test's output. Use <see cref="Log"/>.</summary>
    private static WebApplication Build(IReadOnlyList<string> arguments)
    {
        TextWriter console = Console.Out;
        Console.SetOut(TextWriter.Null);
        try
        {
            return AgentHost.Build(AgentOptions.Command().Read(arguments));
        }
        finally
        {
            Console.SetOut(console);
        }
    }

    private sealed class Collecting(StringBuilder into) : ILoggerProvider, ILogger
    {
        public ILogger CreateLogger(string categoryName) => this;

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter)
        {
            lock (into)
            {
                into.AppendLine(formatter(state, exception));
            }
        }

        public void Dispose()
        {
        }
    }
}
