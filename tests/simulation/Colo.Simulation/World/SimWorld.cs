using Colo.Contracts;
using Colo.Control;
using Colo.Simulation.Agents;
using Colo.Simulation.Checks;
using Colo.Simulation.Control;
using Colo.Simulation.Engine;
using Colo.Simulation.Guests;
using Colo.Simulation.Mutants;
using Colo.Simulation.Snapshots;

namespace Colo.Simulation.World;

/// <summary>One volume, its nodes, its control plane and its guests, from one seed.</summary>
internal sealed class SimWorld : IDisposable
{
    public const string Uid = "5eed0000-0000-4000-8000-000000000001";

    /// <summary>A thread waits once in each of its finally blocks, so more waits are a loop.</summary>
    private const int MaxWaitsAfterKill = 100;

    private readonly long seed;
    private readonly Dictionary<string, Dice> diskDice = new(StringComparer.Ordinal);
    private readonly List<SimProcess> processes = [];
    private readonly Dictionary<string, int> lives = new(StringComparer.Ordinal);
    private readonly FiredAssertions assertions;
    private Dice? mutantDice;
    private long contents;
    private int generations;
    private int values;
    private bool isOver;

    public SimWorld(long seed, Profile profile, Mutant mutant, TextWriter? live)
    {
        this.seed = seed;
        Mutant = mutant;
        Profile = profile;
        Engine = new(() => isOver);
        assertions = new(Violated);
        Trace = new(Engine, keep: 400, live);
        Network = new(
            Engine, NewDice("network"),
            (port, name) => new Wire(name, port == SimAgent.ReplicationPort ? Profile.LinkRequests : Guest.MaxInFlight, Violated));
        Registers = new((int)(Profile.DiskBytes / Medium.SectorBytes));
        (Forced, Verifies, Sizes, Damage) = (new(this), new(this), new(this), new(this));
        Arbiter = new(NewDice("arbiter"), new RecordRules(Violated, Synced, this), Trace);
        Checkpoints = new(this, Registers);
        (Acknowledgements, Clearing, Ancestry) = (new(this), new(this), new(this));
        (CallDice, RepeatsCalls) = (NewDice("calls"), Profile.RepeatsCalls);
        Promotions = new(this, Registers, Checkpoints);
        Machines = [.. Profile.Nodes.Select(n => new Machine(n) { Buffers = new() { IsInPool = Profile.HasBuffersInPool } })];
        Guests = [.. Machines.Select(m => new Guest(this, m))];
        (Users, Vms) = (new(this), new(this));
        (Snapshots, SnapshotChecks) = (new(this), new(this));
        Volume = new ReplicatedVolume
        {
            Metadata = new ObjectMetadata { Name = "disk", Namespace = "simulated", Uid = Uid },
            Spec = new ReplicatedVolumeSpec
            {
                Size = new ByteQuantity(Profile.FirstBytes),
                Replicas = Profile.Copies,
                Buffer = new BufferSpec
                {
                    SizeLimit = new ByteQuantity(Profile.BufferBytes),
                    OnFull = Profile.DetachesWhenFull ? BufferFullPolicy.Detach : BufferFullPolicy.Checkpoint,
                },
                Checkpoint = new CheckpointSpec { Interval = Profile.CheckpointInterval is { } interval ? new Duration(interval) : null },
                Resync = new ResyncSpec { MaxBytesPerSecond = Profile.ResyncBytesPerSecond },
                Verify = new VerifySpec { Interval = default, MaxBytesPerSecond = Profile.VerifyBytesPerSecond },
                Failover = new FailoverSpec
                {
                    HeartbeatTimeout = new Duration(Profile.HeartbeatTimeout),
                    RecoveryPoint = Profile.IsLatestWrite ? RecoveryPoint.LatestWrite : RecoveryPoint.LastCheckpoint,
                },
            },
        };
    }

    public Engine.Engine Engine { get; }

    public Trace Trace { get; }

    public Profile Profile { get; }

    public Mutant Mutant { get; }

    /// <summary>Null unless a transcript runs.</summary>
    public Transcripts.Narrator? Narrator => Mutant as Transcripts.Narrator;

    public Coverage Coverage { get; } = new();

    public SimNetwork Network { get; }

    public SimArbiter Arbiter { get; }

    public Registers Registers { get; }

    public CheckpointChecks Checkpoints { get; }

    public Promotions Promotions { get; }

    public ForcedFailovers Forced { get; }

    public VerifyChecks Verifies { get; }

    public SizeChecks Sizes { get; }

    public DamageChecks Damage { get; }

    /// <summary>A primary also reports damage as an error of its disk. That does not excuse a difference between the copies.</summary>
    public long PrimaryDiskErrors =>
        Profile.HasDamage && !Damage.HasIoErrors ? 0 : Coverage.Counts.GetValueOrDefault("error:1 PrimaryDisk");

    public AcknowledgementChecks Acknowledgements { get; }

    public ClearingChecks Clearing { get; }

    public AncestryChecks Ancestry { get; }

    public SnapshotUser Snapshots { get; }

    public SnapshotChecks SnapshotChecks { get; }

    public Func<string, bool> CheckedPromises { get; set; } = _ => true;

    /// <summary>Probability that a call is delivered twice.</summary>
    public double RepeatsCalls { get; set; }

    public Dice CallDice { get; }

    /// <summary>In this term, <see cref="Faults.Outages"/> allows a resync of the whole disk.</summary>
    public long TermOfWholeResyncs { get; set; } = 1;

    /// <summary>Nodes that are excluded from placement.</summary>
    public HashSet<string> Excluded { get; } = new(StringComparer.Ordinal);

    /// <summary>The operator's facts about the nodes. Null if it knows only their names.</summary>
    public IReadOnlyList<NodeFacts>? Candidates => Machines.Count == 2 ? null :
    [
        .. Machines.Select(m => new NodeFacts(m.Node)
        {
            AgentAnswers = m.IsRunning && !m.Process!.IsPaused,
            Excluded = Excluded.Contains(m.Node),
            Pools = new Dictionary<string, PoolFacts> { ["default"] = new(1L << 40) },
        }),
    ];

    /// <summary>The machines that the record names, the primary first.</summary>
    public Machine[] Copies =>
        Arbiter.Record is { } record ? [Machine(record.Primary), .. record.Secondaries.Select(copy => Machine(copy.Node))] : [];

    /// <summary>The other node in the record, or any other node if there is no record.</summary>
    public Machine PeerOf(Machine machine) =>
        Machines.FirstOrDefault(m => m != machine && (m.Node == Arbiter.Record?.Primary || m.Node == Arbiter.Record?.Secondary))
        ?? Machines.First(m => m != machine);

    public IReadOnlyList<Machine> Machines { get; }

    public IReadOnlyList<Guest> Guests { get; }

    /// <summary>They run instead of the guests, if the profile says so.</summary>
    public FrontUsers Users { get; }

    /// <summary>They run instead of the guests and the users, if the profile says so.</summary>
    public LockstepVms Vms { get; }

    public bool HasVms => Profile.Users == UserKind.Lockstep;

    public bool HasFronts => Profile.Users != UserKind.LocalGuests;

    public ReplicatedVolume Volume { get; private set; }

    public VolumeIntent Intent { get; set; } = VolumeIntent.None;

    public SimOperator? Operator { get; set; }

    public ViolationException? Violation { get; private set; }

    public Machine Machine(string node) => Machines.Single(m => m.Node == node);

    public Dice NewDice(string purpose) => Narrator is null ? Dice.For(seed, purpose) : Dice.Steady;

    public Dice DiskDice(Machine machine)
    {
        if (!diskDice.TryGetValue(machine.Node, out Dice? dice))
        {
            diskDice[machine.Node] = dice = NewDice($"disk of {machine.Node}");
        }

        return dice;
    }

    public SimProcess NewProcess(string name)
    {
        int life = lives[name] = lives.GetValueOrDefault(name) + 1;
        SimProcess process = new(Engine, $"{name}.{life}");
        processes.Add(process);
        return process;
    }

    public Dice MutantDice => mutantDice ??= NewDice("mutant");

    public string NewGeneration() => $"g{++generations}";

    /// <summary>Generation IDs are sequential, so that the trace is repeatable.</summary>
    public Replication.GenerationId NextContent() => new(new Guid(0, 0, 0, BitConverter.GetBytes(++contents)));

    public int NextValue() => ++values;

    public SimCalls CallsFrom(SimProcess process, string node) => new(process, node, this);

    public bool IsDeadAgent(Machine machine) => !machine.IsRunning;

    public void Start()
    {
        foreach (Machine machine in Machines)
        {
            SimAgent.Start(this, machine);
        }

        Operator = SimOperator.Start(this);
        if (HasFronts)
        {
            SimProcess scheduler = NewProcess("scheduler");
            Own(scheduler, HasVms ? Vms.RunAsync(scheduler) : Users.RunAsync(scheduler));
            return;
        }

        foreach (Guest guest in Guests)
        {
            Own(guest.Process, guest.RunAsync());
        }
    }

    /// <summary>Fails the run if the task throws while its process is alive.</summary>
    public void Own(SimProcess process, Task task) => _ = task.ContinueWith(
        ended =>
        {
            if (!process.IsDead)
            {
                Engine.Fail(ended.Exception!.InnerException!);
            }
        },
        CancellationToken.None,
        TaskContinuationOptions.OnlyOnFaulted | TaskContinuationOptions.ExecuteSynchronously,
        TaskScheduler.Default);

    public void Violated(ViolationException what)
    {
        if (Violation is null && (what.Promise == FiredAssertions.Promise || CheckedPromises(what.Promise)))
        {
            Violation = what;
            Trace.Log($"VIOLATED {what.Message}");
            Coverage.Count($"violated:{what.Promise}");
            isOver = true;
        }
    }

    public void End() => isOver = true;

    /// <summary>Ends all threads. One that remained would keep its whole world in memory during the following runs.</summary>
    public async Task KillAllAsync()
    {
        foreach (SimProcess process in processes)
        {
            process.Kill();
        }

        await Engine.DrainAsync();
        for (int waits = 0; waits < MaxWaitsAfterKill && processes.Exists(p => p.HasFibers); waits++)
        {
            processes.ForEach(p => p.ResumeFibers());
            await Engine.DrainAsync();
        }
    }

    /// <summary>The user switches to LatestWrite, because the last checkpoint is lost.</summary>
    public void TakeLatestWrite()
    {
        Trace.Log("the user asks for the recovery point LatestWrite");
        Coverage.Count("end:last checkpoint given up");
        Volume = Volume with { Spec =
            Volume.Spec with { Failover = Volume.Spec.Failover with { RecoveryPoint = RecoveryPoint.LatestWrite } } };
    }

    public void RequestSize(long sizeBytes)
    {
        Trace.Log($"the user asks for a size of {sizeBytes} bytes");
        Volume = Volume with { Spec = Volume.Spec with { Size = new(sizeBytes) } };
    }

    public void SetReplicas(int replicas)
    {
        Trace.Log($"the user sets spec.replicas to {replicas}");
        Volume = Volume with { Spec = Volume.Spec with { Replicas = replicas } };
    }

    public void SetMode(VolumeMode mode) => Volume = Volume with { Spec = Volume.Spec with { Mode = mode } };

    public void Settle(VolumeIntent judged, IEnumerable<SettledRequest> settled)
    {
        foreach (SettledRequest request in settled)
        {
            Trace.Log($"request {request.Verb} {(request.Done ? "done" : "refused")}: {request.Message}");
            Coverage.Count($"request:{request.Verb} {(request.Done ? "done" : "refused")}");
            Intent = request.Verb switch
            {
                RequestVerb.Switchover when Intent.SwitchOverTo == judged.SwitchOverTo => Intent with { SwitchOverTo = null },
                RequestVerb.Failover when Intent.Failover == judged.Failover => Intent with { Failover = null },
                RequestVerb.Verify when Intent.Verify == judged.Verify => Intent with { Verify = null },
                RequestVerb.Checkpoint => Intent with { Checkpoint = false },
                RequestVerb.Resync => Intent with { Resync = null },
                _ => Intent,
            };
        }
    }

    public void Dispose()
    {
        assertions.Dispose();
        Trace.Dispose();
    }

    /// <summary>Called when the record calls a copy InSync. Checks that it equals the primary.</summary>
    private void Synced(VolumeRecord record, string node)
    {
        (Machine primary, Machine secondary) = (Machine(record.Primary), Machine(node));
        if (secondary is { Lineage: null, IsRunning: true, Attaches: 0 })
        {
            Violated(new("9 the replicas are equal", $"{node} has no copy, and the record says InSync"));
        }

        // The secondary may lose its cache while the primary's request is on its way. That equals a loss just after the change.
        secondary.HasLostWrites &= secondary.Agent?.Volume.Secondary is not { IsConnected: true };
        Forced.Synced(primary.Node, secondary.Node);
        if (secondary.HasLostWrites || !EqualCopies.AreComparable(this, primary, secondary) || primary.State!.Spec.Term != record.Term)
        {
            return;
        }

        AncestryChecks.Equal(primary, secondary);
        Coverage.Count("check:9 equal when recorded");
        foreach (int sector in EqualCopies.Differing(this, primary, secondary, 0, primary.Medium!.Sectors, stable: false, Registers.Now))
        {
            Violated(new(
                "9 the replicas are equal",
                $"sector {sector} of {secondary.Node} is not that of {primary.Node}, and the record says InSync"));
            return;
        }
    }
}
