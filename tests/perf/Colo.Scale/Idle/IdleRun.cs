using System.Diagnostics;
using System.Text.Json.Nodes;
using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Testing;
using Colo.Testing.Kube;
using Colo.Testing.Tls;

namespace Colo.Scale.Idle;

internal sealed record IdlePlan(int Volumes, TimeSpan Rest, bool HasGuests)
{
    public bool HasWriters { get; init; }
}

/// <param name="CpuPercent">Includes what an agent without volumes takes.</param>
/// <param name="MebibytesPerVolume">The growth of the resident memory since the agent had one volume.</param>
internal sealed record IdleCost(double CpuPercent, double MebibytesPerVolume);

internal sealed record IdleResult(IdleCost Primary, IdleCost Secondary, TimeSpan Creation, TimeSpan Failover, TimeSpan RecordWrites);

/// <summary>Creates the volumes with all primaries on one node, measures both idle agents, and lets that node die.</summary>
internal sealed class IdleRun(IdlePlan plan, Action<string> say)
{
    private const long VolumeBytes = 32L << 30;

    /// <summary>The agent's default. <see cref="AgentUnderTest"/> would shorten it.</summary>
    private const string DefaultRetryInterval = "500ms";

    /// <summary>The connections to a dead node end after the default of --peer-timeout.</summary>
    private static readonly TimeSpan PeerTimeout = TimeSpan.FromSeconds(3);

    /// <summary>The disk threads of the first resync end within this time.</summary>
    private static readonly TimeSpan Settling = TimeSpan.FromSeconds(15);

    private readonly List<NbdClientDevice> guests = [];

    /// <summary>One more volume is created first, so that loading the agent's code does not count as memory of the others.</summary>
    private int Total => plan.Volumes + 1;

    public async Task<IdleResult> RunAsync(CancellationToken token)
    {
        using TempDirectory disk = new();
        await using KubeApiServer api = await KubeApiServer.StartAsync();
        await api.CreateAsync("/api/v1/namespaces", "idle");
        await using ColoCluster cluster = await ColoCluster.StartAsync(api, "idle");
        long poolBytes = Total * VolumeBytes * 5 / 4;
        await using SparsePool poolA = await SparsePool.MountAsync(disk.File("a.img"), cluster.File("a/pool"), poolBytes);
        await using SparsePool poolB = await SparsePool.MountAsync(disk.File("b.img"), cluster.File("b/pool"), poolBytes);
        using TestAuthority authority = new("idle");
        foreach (string letter in new[] { "a", "b" })
        {
            await authority.MountAsync(disk.File(letter), $"{cluster.Node(letter)}.{TestAuthority.AgentName}");
            await cluster.AddNodeAsync(letter, "--tls-directory", disk.File(letter), "--retry-interval", DefaultRetryInterval);
        }

        await authority.MountAsync(disk.File("operator"), TestAuthority.OperatorName);
        await using OperatorProcess @operator = cluster.StartOperator("--tls-directory", disk.File("operator"));
        await using VolumeWatch watch = await VolumeWatch.StartAsync(cluster);
        try
        {
            return await MeasureAsync(cluster, @operator, watch, token);
        }
        finally
        {
            await Task.WhenAll(guests.Select(guest => guest.DisposeAsync().AsTask()));
            Directory.CreateDirectory("artifacts/scale");
            await File.WriteAllTextAsync("artifacts/scale/operator.log", @operator.Log, CancellationToken.None);
            foreach (AgentUnderTest agent in cluster.Agents.Values)
            {
                await File.WriteAllTextAsync($"artifacts/scale/{agent.Node}.log", agent.Log, CancellationToken.None);
            }
        }
    }

    private async Task<IdleResult> MeasureAsync(ColoCluster cluster, OperatorProcess @operator, VolumeWatch watch, CancellationToken token)
    {
        (AgentUnderTest primary, AgentUnderTest secondary) = (cluster["a"], cluster["b"]);
        await CreateAsync(cluster, 0);
        await watch.WaitAsync(1, IsProtected, token);
        (long primaryBytes, long secondaryBytes) = (UsageOf(primary).ResidentBytes, UsageOf(secondary).ResidentBytes);

        say($"creating {plan.Volumes} volumes; the agents have the PIDs {primary.Pid} {secondary.Pid}");
        long start = Stopwatch.GetTimestamp();
        for (int i = 1; i < Total; i++)
        {
            await CreateAsync(cluster, i);
        }

        await watch.WaitAsync(Total, IsProtected, token);
        TimeSpan creation = Stopwatch.GetElapsedTime(start);
        say($"all Protected after {creation.TotalSeconds:0.0} s");
        foreach (WatchedVolume volume in plan.HasGuests ? watch.Volumes : [])
        {
            await ConnectGuestAsync(primary.GuestUri(volume.Uid), token);
        }

        await Task.Delay(Settling, token);
        say($"watching the idle agents for {plan.Rest.TotalSeconds} s");
        IdleCost[] costs = await Task.WhenAll(CostAsync(primary, primaryBytes, token), CostAsync(secondary, secondaryBytes, token));
        if (watch.Volumes.FirstOrDefault(volume => !IsProtected(volume)) is { } changed)
        {
            throw new InvalidOperationException($"an idle volume has changed: {changed}");
        }

        // Like a dead node, a frozen agent closes no connection. A new primary records Stale just before it serves.
        int idleGuests = guests.Count;
        foreach (WatchedVolume volume in plan.HasWriters ? watch.Volumes : [])
        {
            await ConnectGuestAsync(secondary.GuestUri(volume.Uid), token);
        }

        ApiRequestCounts before = await ApiRequestCounts.ReadAsync(cluster);
        say($"freezing the agent of {primary.Node}");
        start = Stopwatch.GetTimestamp();
        await primary.SignalAsync("STOP");
        Task writes = Task.WhenAll(guests.Skip(idleGuests).Select(WriteAsync));
        await Task.Delay(PeerTimeout, token);
        await primary.KillAsync();
        await watch.WaitAsync(Total, volume => volume.Primary == secondary.Node && volume.SecondaryState == "Stale", token);
        await writes;
        TimeSpan failover = Stopwatch.GetElapsedTime(start);
        say($"all failed over after {failover.TotalSeconds:0.0} s; repeating only the writes of the records");
        await @operator.KillAsync();
        await secondary.KillAsync();
        foreach ((string kind, double count) in (await ApiRequestCounts.ReadAsync(cluster)).Since(before))
        {
            say($"requests for each volume until then: {count / Total:0.00} {kind}");
        }

        return new(costs[0], costs[1], creation, failover, await RecordFloor.MeasureAsync(cluster, watch.Volumes, token));

        bool IsProtected(WatchedVolume volume) => volume.Phase == "Protected" && volume.Primary == primary.Node;
    }

    private static async Task CreateAsync(ColoCluster cluster, int number)
    {
        JsonNode volume = JsonNode.Parse($$"""
            {"apiVersion": "colo.dev/v1alpha1", "kind": "ReplicatedVolume", "metadata": {"name": "v{{number}}"},
             "spec": {"size": "{{VolumeBytes >> 30}}Gi", "placement": {"primaryNode": "{{cluster.Node("a")}}"} } }
            """)!;
        string path = $"/apis/colo.dev/v1alpha1/namespaces/{cluster.Namespace}/replicatedvolumes";
        if (await cluster.Server.SendAsync(HttpMethod.Post, path, volume) is { IsSuccess: false } answer)
        {
            throw new InvalidOperationException($"{path}: {answer.Body}");
        }
    }

    private async Task ConnectGuestAsync(string uri, CancellationToken token)
    {
        NbdClientDevice guest = await NbdClient.ConnectAsync(uri, token);
        guests.Add(guest);
        await WriteAsync(guest);
    }

    private static async Task WriteAsync(NbdClientDevice guest)
    {
        if (await guest.WriteAsync(0, new byte[4096]) != BlockStatus.Ok || await guest.FlushAsync() != BlockStatus.Ok)
        {
            throw new IOException("a guest cannot write");
        }
    }

    private async Task<IdleCost> CostAsync(AgentUnderTest agent, long formerBytes, CancellationToken token)
    {
        (TimeSpan before, long start) = (UsageOf(agent).Cpu, Stopwatch.GetTimestamp());
        await Task.Delay(plan.Rest, token);
        (TimeSpan after, long bytes) = UsageOf(agent);
        double percent = 100 * (after - before) / Stopwatch.GetElapsedTime(start);
        say($"{agent.Node}: {percent:0.0} % of a core, {bytes >> 20} MiB ({formerBytes >> 20} MiB with one volume)");
        return new(percent, (double)(bytes - formerBytes) / plan.Volumes / (1 << 20));
    }

    private static (TimeSpan Cpu, long ResidentBytes) UsageOf(AgentUnderTest agent)
    {
        using Process process = Process.GetProcessById(agent.Pid);
        return (process.TotalProcessorTime, process.WorkingSet64);
    }
}
