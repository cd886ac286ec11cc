using Colo.Contracts;
using Colo.Blocks;
using Colo.Testing;

namespace Colo.Replication.Tests.Kit;

/// <summary>
/// Two nodes of one volume with their lineages. Either may be primary, and their processes and machines can crash at any time. The caller
/// decides what a power loss does to a disk.
/// </summary>
public sealed class LineagePair : IAsyncDisposable
{
    public const long LengthBytes = 64 << 20;

    public static readonly VolumeUid Uid = new("volume-1");

    private readonly List<IAsyncDisposable> owned = [];

    private Term ArbiterTerm => new(Arbiter.Record.Term);

    public MemoryArbiter Arbiter { get; } = new(new VolumeRecord(Uid.Value, 1, "a", "b", SecondaryState.Stale, 1));

    public Node A { get; } = new("a");

    public Node B { get; } = new("b");

    public LoopLink Link { get; private set; } = null!;

    public TimeSpan PeerTimeout { get; set; } = TimeSpan.FromSeconds(10);

    /// <summary>An agent starts with 0. With any other value, the guest's writes wait for a recopy.</summary>
    public int? Reopens { get; set; }

    /// <summary>The clock of the primaries.</summary>
    public TimeProvider Time { get; set; } = TimeProvider.System;

    public TimeProvider TimeOfSecondaries { get; set; } = TimeProvider.System;

    public sealed class Node(string name)
    {
        public string Name => name;

        public ForgetfulDisk Device { get; } = new(LengthBytes);

        public MemoryDisk Disk => Device.Inner;

        public MemoryLineageStore Store { get; set; } = new();

        public MemorySavedBlockFile Saved { get; } = new();

        public MemoryTermStore Terms { get; } = new();

        public MemoryEpochStore Epochs { get; set; } = new(LengthBytes);

        public string Life { get; set; } = "first";

        public Term ForcedTerm { get; set; }

        public ReplicaLineage Lineage { get; set; } = null!;

        public PrimaryReplica Primary { get; set; } = null!;

        public SecondaryReplica Secondary { get; set; } = null!;
    }

    /// <summary>Creates two equal replicas. A replicates to B.</summary>
    public static async Task<LineagePair> RunningAsync(Action<LineagePair>? prepare = null)
    {
        LineagePair pair = new();
        prepare?.Invoke(pair);
        await pair.OpenSecondaryAsync(pair.B, filling: false);
        await pair.OpenPrimaryAsync(pair.A);
        await pair.AttachAsync(pair.A, pair.B, AttachMode.None);
        return pair;
    }

    public async Task<PrimaryReplica> OpenPrimaryAsync(Node node, bool serves = true)
    {
        node.Lineage ??= await ReplicaLineage.OpenAsync(node.Store, LengthBytes, node.Life);
        node.Primary = await PrimaryReplica.OpenAsync(
            new PrimaryReplicaOptions
            {
                Uid = Uid, Node = node.Name, Term = ArbiterTerm, ForcedTerm = node.ForcedTerm, ResyncChunkBytes = 64 << 10,
                PeerTimeout = PeerTimeout, Reopens = Reopens, SavedBlocks = new(node.Saved),
            },
            node.Device,
            node.Lineage,
            Arbiter,
            node.Terms,
            Time);
        owned.Add(node.Primary);
        await (serves ? node.Primary.Confirmed : Task.CompletedTask);
        return node.Primary;
    }

    public async Task<SecondaryReplica> OpenSecondaryAsync(Node node, bool filling = true, BufferPolicy? buffer = null, bool starts = true)
    {
        node.Lineage ??= await ReplicaLineage.OpenAsync(node.Store, LengthBytes, node.Life);
        node.Secondary = await SecondaryReplica.OpenAsync(
            new SecondaryReplicaOptions { Buffer = buffer ?? new BufferPolicy(1 << 30, BufferFullPolicy.Checkpoint) },
            new(node.Device, node.Epochs, node.Terms, node.Lineage),
            ArbiterTerm,
            TimeOfSecondaries);
        owned.Add(node.Secondary);
        if (starts)
        {
            await node.Secondary.StartAsync(ArbiterTerm, filling);
        }

        return node.Secondary;
    }

    public LoopLink NewLink(Node to) =>
        Link = new LoopLink(to.Secondary.OpenTarget(ArbiterTerm), to.Name)
        {
            Peer = to.Secondary,
            Checksums = new ChecksumDevice(to.Device),
            Repairs = to.Secondary.OpenTarget(ArbiterTerm, isForRepairs: true),
        };

    public async Task AttachAsync(Node from, Node to, AttachMode mode, Action<LoopLink>? before = null)
    {
        LoopLink link = NewLink(to);
        before?.Invoke(link);
        await from.Primary.AttachSecondaryAsync(ArbiterTerm, link, mode);
    }

    /// <summary>Attaches the secondary, waits until it is in sync, and returns the number of bytes sent.</summary>
    public async Task<long> SyncAsync(Node from, Node to, AttachMode mode = AttachMode.Auto)
    {
        await AttachAsync(from, to, mode);
        (await from.Primary.ResyncCompletion).ShouldBeTrue($"{from.Primary.ResyncProgress?.Failure}: {from.Primary.ServeReason}");
        Arbiter.Record.SecondaryState.ShouldBe(SecondaryState.InSync);
        return Link.SentBytes;
    }

    public void LoseLink() => Link.Break("cut");

    public async Task DegradedAsync(Node node) =>
        await Eventually.TrueAsync(() => node.Primary.ServeState == ServeState.Degraded, "the primary is degraded");

    /// <summary>Simulates SIGKILL. Writes to the lineage's files survive, but there is no clean shutdown.</summary>
    public async Task KillAsync(Node node, bool withMachine = false)
    {
        node.Store = withMachine ? node.Store.AfterPowerLoss() : node.Store.AfterProcessDeath();
        node.Epochs = node.Epochs.Reopen(withPairs: !withMachine);
        node.Life = withMachine ? Guid.NewGuid().ToString("N") : node.Life;
        node.Lineage = null!;
        await EndAsync(node);
    }

    public async Task CloseAsync(Node node)
    {
        bool isClean = node.Primary is not { HasAllContent: false }
            && (node.Primary is null || await node.Primary.TryEndWritesAsync(Timeout.InfiniteTimeSpan));
        await EndAsync(node);
        await (isClean ? node.Lineage.CloseCleanAsync() : ValueTask.CompletedTask);
        node.Lineage = null!;
        node.Epochs = node.Epochs.Reopen();
    }

    /// <summary>The operator's failover, and the promotion.</summary>
    public async Task<PrimaryReplica> PromoteAsync(Node node, RecoveryPoint point = RecoveryPoint.LatestWrite, bool forced = false)
    {
        if (forced)
        {
            Arbiter.ForcePromotion();
            node.ForcedTerm = ArbiterTerm;
        }
        else
        {
            Arbiter.TryPromoteSecondary().ShouldBeTrue();
        }

        await node.Secondary.StopAsync(ArbiterTerm, failover: true, point);
        (await node.Secondary.CommitCompletion).ShouldBeTrue();
        return await OpenPrimaryAsync(node);
    }

    public void ShouldBeEqual() => B.Disk.Content.ShouldEqual(A.Disk.Content, "b against a");

    public async ValueTask DisposeAsync()
    {
        for (int i = owned.Count - 1; i >= 0; i--)
        {
            await owned[i].DisposeAsync();
        }
    }

    private async Task EndAsync(Node node)
    {
        foreach (IAsyncDisposable replica in new IAsyncDisposable?[] { node.Primary, node.Secondary }.OfType<IAsyncDisposable>())
        {
            owned.Remove(replica);
            await replica.DisposeAsync();
        }

        (node.Primary, node.Secondary) = (null!, null!);
    }
}
