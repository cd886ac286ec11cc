using Colo.Contracts;
using Colo.Control;
using Colo.Testing;
using Colo.Testing.Disks;
using Microsoft.Extensions.Logging.Abstractions;

namespace Colo.Control.Tests.Execution;

/// <summary>Real agents and a watcher like the operator's. The test triggers each reconcile of one volume.</summary>
internal sealed class VolumeFixture : IAsyncDisposable
{
    public const string Uid = "0f6ee35e-2bd6-4cb6-a9e5-00000000d21e";

    private readonly AgentGroup group;
    private readonly Dictionary<string, AgentUnderTest> agents = new(StringComparer.Ordinal);
    private readonly Dictionary<string, ForgetfulPool> pools = new(StringComparer.Ordinal);
    private VolumeReconciler reconciler;

    private VolumeFixture(AgentGroup group)
    {
        this.group = group;
        Watcher = new AgentWatcher(new AgentWatcherOptions(), TimeProvider.System, NullLogger.Instance);
        Records = new VolumeRecordFile(group.ArbiterDirectory, Uid);
        reconciler = NewReconciler();
        Volume = new ReplicatedVolume
        {
            Metadata = new ObjectMetadata { Name = "disk", Namespace = "test", Uid = Uid },
            Spec = new ReplicatedVolumeSpec
            {
                Size = new ByteQuantity(16 << 20),
                Buffer = new BufferSpec { SizeLimit = new ByteQuantity(64 << 20) },
                Failover = new FailoverSpec { HeartbeatTimeout = Duration.FromSeconds(3) },
            },
        };
    }

    public AgentWatcher Watcher { get; private set; }

    public VolumeRecordFile Records { get; }

    public VolumeRecord Record => Records.Read().ShouldNotBeNull();

    public ReplicatedVolume Volume { get; set; }

    public VolumeIntent Intent { get; set; } = VolumeIntent.None;

    public TimeSpan? DeadNodeGrace { get; init; }

    /// <summary>
    /// Called by the reconciler's store after each change that the reconciler made to the record, before the reconciler does anything else.
    /// </summary>
    public Func<VolumeRecord, Task>? RecordChanged { get; set; }

    /// <summary>Runs after the reconciler has polled the agents, and before it reads the record.</summary>
    public Func<Task>? AfterPoll { get; set; }

    /// <summary>Nodes that the simulated node list reports as cordoned.</summary>
    public HashSet<string> Cordoned { get; } = new(StringComparer.Ordinal);

    public HashSet<string> Excluded { get; } = new(StringComparer.Ordinal);

    public HashSet<string> Holders { get; } = new(StringComparer.Ordinal);

    /// <summary>Fronts that are added to the reports of these nodes. Each of them has a pod.</summary>
    public Dictionary<string, FrontStatus> Fronts { get; } = new(StringComparer.Ordinal);

    /// <summary>Runs between a plan and its actions, and may change the decision.</summary>
    public Func<ReconcileDecision, Task<ReconcileDecision>>? BeforeExecute { get; set; }

    public List<VolumeEvent> Events { get; } = [];

    public List<SettledRequest> Settled { get; } = [];

    public AgentUnderTest this[string node] => agents[node];

    public static async Task<VolumeFixture> StartAsync(
        int nodes = 2, TimeSpan? deadNodeGrace = null, bool canLosePower = false, params string[] arguments)
    {
        // FillTests serves its images on the loopback.
        string[] all = ["--source-allow", "127.0.0.1/32", .. arguments];
        AgentGroup group = canLosePower || arguments.Length > 0 ? AgentGroup.Create(all) : AgentGroup.Borrow(all);
        VolumeFixture fixture = new(group) { DeadNodeGrace = deadNodeGrace };
        fixture.reconciler = fixture.NewReconciler();
        string[] names = [.. Enumerable.Range(0, nodes).Select(i => $"node-{(char)('a' + i)}")];
        foreach (string name in canLosePower ? names : [])
        {
            fixture.pools[name] = await ForgetfulPool.CreateAsync(Path.Combine(group.Root, name[^1..]));
        }

        await fixture.WatchAsync(await Task.WhenAll(names.Select(n => group.StartAsync(n))));
        return fixture;
    }

    /// <summary>The caller starts the agents in the group's directories, and disposes them.</summary>
    public static async Task<VolumeFixture> StartAsync(Func<AgentGroup, Task<AgentUnderTest[]>> startAgents)
    {
        VolumeFixture fixture = new(AgentGroup.Create());
        await fixture.WatchAsync(await startAgents(fixture.group));
        return fixture;
    }

    public SourceSecret? Secret { get; set; }

    public ForgetfulPool PoolOf(string node) => pools[node];

    /// <summary>The node loses its unflushed writes and restarts.</summary>
    public async Task LosePowerAsync(string node)
    {
        pools[node].LoseDevice();
        await agents[node].KillAsync();
        await pools[node].MountAgainAsync();
        await agents[node].StartAsync();
    }

    public void KillWhenRecordedAsPrimary(string target) =>
        RecordChanged = async record =>
        {
            if (record.Primary == target)
            {
                RecordChanged = null;
                await agents[target].KillAsync();
            }
        };

    /// <summary>Discards the reconciler's state, as a change of leader does.</summary>
    public void RestartReconciler() => reconciler = NewReconciler();

    /// <summary>Simulates a new process without cached reports or records.</summary>
    public async Task RestartControlPlaneAsync()
    {
        await Watcher.DisposeAsync();
        Watcher = new AgentWatcher(new AgentWatcherOptions(), TimeProvider.System, NullLogger.Instance);
        foreach (AgentUnderTest agent in agents.Values)
        {
            Watcher.Set(agent.Node, agent.GrpcAddress);
        }

        reconciler = NewReconciler();
    }

    public async Task<VolumeOutcome> ReconcileAsync()
    {
        ReconcileRequest request = new(Volume, Intent)
        {
            Candidates = [.. Watcher.Nodes.Select(Facts)],
            Holders = [.. Holders],
            SourceSecret = Secret,
            Pods = Fronts.ToDictionary(f => f.Key, _ => PodCheck.Found),
        };
        VolumeObservation seen = await reconciler.ObserveAsync(request, CancellationToken.None);
        ReconcileDecision decision = await reconciler.PlanAsync(request, seen, CancellationToken.None);
        decision = await (BeforeExecute?.Invoke(decision) ?? Task.FromResult(decision));
        Holders.UnionWith(decision.Nodes);
        VolumeOutcome result = await reconciler.ExecuteAsync(request, decision, CancellationToken.None);
        Volume = Volume with { Status = result.Status };
        Events.AddRange(result.Events);
        Settled.AddRange(result.Settled);
        Holders.ExceptWith(result.Deleted);
        foreach (SettledRequest settled in result.Settled)
        {
            Intent = settled.Verb switch
            {
                RequestVerb.Switchover => Intent with { SwitchOverTo = null },
                RequestVerb.Failover => Intent with { Failover = null },
                RequestVerb.Checkpoint => Intent with { Checkpoint = false },
                RequestVerb.Verify => Intent with { Verify = null },
                _ => Intent with { Resync = null },
            };
        }

        return result;
    }

    /// <summary>Reconciles, as a work queue would run them, until the condition holds.</summary>
    public async Task<VolumeOutcome> UntilAsync(Func<VolumeOutcome, bool> condition, string what)
    {
        VolumeOutcome? last = null;
        try
        {
            await Eventually.TrueAsync(async () => condition(last = await ReconcileAsync()), what);
        }
        catch (TimeoutException e)
        {
            string[] told = await Task.WhenAll(agents.Values.Select(a => a.DescribeAsync(Watcher)));
            throw new TimeoutException(
                string.Join('\n', [
                    $"{e.Message}; it is {last?.Plan?.State}: {last?.Status.Message}",
                    .. Events.Where(v => v.IsWarning).Select(v => v.Message).Distinct(StringComparer.Ordinal), .. told]),
                e);
        }

        return last!;
    }

    public Task<VolumeOutcome> UntilProtectedAsync() => UntilAsync(
        r => r.Status.Phase == VolumePhase.Protected && r.Status.Checkpoint?.Sequence > 0, "protected, with a first checkpoint");

    /// <summary>Changes spec.replicas, and waits until the volume has exactly these copies.</summary>
    public Task<VolumeOutcome> UntilCopiesAsync(int replicas)
    {
        Volume = Volume with { Spec = Volume.Spec with { Replicas = replicas } };
        return UntilAsync(
            r => r is { Plan: { IsSteady: true, Actions: [] } } && r.Status.HasWantedCopies() && r.Status.CopiesInSync == replicas
                && Record.Secondaries.Count == replicas - 1,
            $"{replicas} copies in sync");
    }

    public string GuestUri() => Volume.Status!.Endpoint.ShouldNotBeNull().Uri.ShouldNotBeNull();

    public async ValueTask DisposeAsync()
    {
        await Watcher.DisposeAsync();
        await group.ClosePoolsAsync();
        foreach (ForgetfulPool pool in pools.Values)
        {
            await pool.DisposeAsync();
        }

        await group.DisposeAsync();
    }

    /// <summary>Carries out single actions, as a leader does that decided on them earlier.</summary>
    public ActionExecutor Executor() => new(Uid, Volume, Options, Watcher, Records);

    private ReconcilerOptions Options =>
        new() { Arbiter = ArbiterLocation.InDirectory(group.ArbiterDirectory), DeadNodeGrace = DeadNodeGrace };

    public VolumeReconciler NewReconciler() =>
        new(Uid, new WatchedAgents(Watcher, this), new WatchedRecord(Records, () => RecordChanged), Options, TimeProvider.System);

    private Task WatchAsync(AgentUnderTest[] started)
    {
        foreach (AgentUnderTest agent in started)
        {
            agents.Add(agent.Node, agent);
            Watcher.Set(agent.Node, agent.GrpcAddress);
        }

        return Eventually.TrueAsync(() => started.All(agent => Watcher.Describe(agent.Node).Answers), "the watcher hears every agent");
    }

    private NodeFacts Facts(string node)
    {
        AgentNode agent = Watcher.Describe(node);
        return new(node)
        {
            AgentAnswers = agent.Answers,
            Schedulable = !Cordoned.Contains(node),
            Excluded = Excluded.Contains(node),
            Pools = (agent.Status?.Pools ?? []).ToDictionary(
                p => p.Name, p => new PoolFacts(p.FreeBytes, p.Healthy), StringComparer.Ordinal),
        };
    }
}

internal sealed class WatchedAgents(AgentWatcher inner, VolumeFixture fixture) : IAgents
{
    private readonly Dictionary<string, FrontStatus> fronts = fixture.Fronts;

    public bool AnnouncesChanges => inner.AnnouncesChanges;

    public bool NodesAreClaims => inner.NodesAreClaims;

    public IReadOnlyCollection<string> NodesOf(string uid) => inner.NodesOf(uid);

    public IReadOnlyCollection<string> NodesWithFrontOf(string uid) => fronts.Keys;

    public async Task<IReadOnlyList<ObservedAgent>> LookAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token) =>
        [.. (await inner.LookAsync(uid, nodes, token))
            .Select(a => a.Answers ? a with { Front = fronts.GetValueOrDefault(a.Node) } : Aged(a))];

    public async Task<IReadOnlyList<ObservedAgent>> PollAsync(string uid, IReadOnlyCollection<string> nodes, CancellationToken token)
    {
        IReadOnlyList<ObservedAgent> reports = await inner.PollAsync(uid, nodes, token);
        await (fixture.AfterPoll?.Invoke() ?? Task.CompletedTask);
        return [.. reports.Select(Aged)];
    }

    public Contracts.Agent.AgentClient Client(string node) => inner.Client(node);

    /// <summary>A dead node that a test excludes counts as lost at once.</summary>
    private ObservedAgent Aged(ObservedAgent agent) => !agent.Answers && fixture.Excluded.Contains(agent.Node)
        ? agent with { SilentFor = agent.SilentFor + Replacement.GoneGrace }
        : agent;
}

internal sealed class WatchedRecord(IVolumeRecordStore inner, Func<Func<VolumeRecord, Task>?> changed) : IVolumeRecordStore
{
    public string Location => inner.Location;

    public Task<VolumeRecord?> ReadAsync(CancellationToken token) => inner.ReadAsync(token);

    public Task<RecordChange> TryCreateAsync(VolumeRecord first, CancellationToken token) => inner.TryCreateAsync(first, token);

    public async Task<RecordChange> TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token)
    {
        RecordChange change = await inner.TryReplaceAsync(expected, next, token);
        await (change.Done && changed() is { } tell ? tell(change.Current!) : Task.CompletedTask);
        return change;
    }

    public Task DeleteAsync(CancellationToken token) => inner.DeleteAsync(token);
}

internal static class Guest
{
    public static async Task WriteAsync(string uri, byte pattern, int lengthMebibytes = 1) =>
        (await Tool.RunAsync("qemu-io", "-f", "raw", "-c", $"write -P {pattern} 0 {lengthMebibytes}M", "-c", "flush", uri)).EnsureSuccess()
            .ShouldContain("wrote ");

    /// <summary>One connection that writes the first MiB, a block at a time, for some seconds.</summary>
    public static RunningTool WriteForAWhile(string uri, byte pattern)
    {
        const int blocks = 256;
        IEnumerable<string> commands = Enumerable.Range(0, 3 * blocks)
            .SelectMany(i => new[] { "-c", $"write -P {pattern} {i % blocks * 4}k 4k", "-c", "sleep 10" });
        return RunningTool.Start("qemu-io", ["-f", "raw", .. commands, uri]);
    }

    /// <summary>Uses -r, because otherwise qemu-io flushes on close, and flushes are held whenever writes are.</summary>
    public static async Task ExpectAsync(string uri, byte pattern, int lengthMebibytes = 1) =>
        (await Tool.RunAsync("qemu-io", "-r", "-f", "raw", "-c", $"read -P {pattern} 0 {lengthMebibytes}M", uri)).EnsureSuccess()
            .ShouldNotContain("verification failed");
}
