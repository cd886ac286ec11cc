using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

internal enum UserKind
{
    /// <summary>A guest on each node, which uses that node's primary directly.</summary>
    LocalGuests,

    /// <summary>A pod on any node, with a front that the operator grants.</summary>
    Pods,

    /// <summary>A guest on any node, whose connection follows the primary.</summary>
    FollowingGuests,

    /// <summary>A VM whose secondary VM follows through the trigger, and takes over.</summary>
    Lockstep,
}

/// <summary>The configuration of volume, guest and cluster, drawn from the seed.</summary>
internal sealed record Profile
{
    /// <summary>The first of the hundred seeds with pods. The range repeats every thousand seeds.</summary>
    public const int FirstPodSeed = 800;

    /// <summary>From this seed on, two of ten have <see cref="PacesWrites"/>. Earlier seeds are known to find planted bugs.</summary>
    public const int FirstPacedSeed = 110;

    /// <summary>The last hundred have guests that follow the primary.</summary>
    public const int FirstFollowingSeed = 900;

    /// <summary>From this seed on, a replaced guest may be frozen instead of dead. Earlier seeds are known to find planted bugs.</summary>
    public const int FirstFreezingSeed = 910;

    /// <summary>The seeds from here to <see cref="LastLockstepSeed"/> have a VM in lockstep, whatever their last digits.</summary>
    public const int FirstLockstepSeed = 100_000;
    public const int LastLockstepSeed = 999_999;

    /// <summary>The seeds from here to <see cref="FirstLockstepSeed"/> have the faults of <see cref="Faults.SingleLoss"/>.</summary>
    public const int FirstSingleLossSeed = 50_000;

    /// <summary>The seeds from here to <see cref="FirstSingleLossSeed"/> have the faults of <see cref="Faults.BufferLoss"/>.</summary>
    public const int FirstBufferLossSeed = 40_000;

    /// <summary>The seeds from here to <see cref="FirstBufferLossSeed"/> have <see cref="Commits"/>.</summary>
    public const int FirstCommitSeed = 30_000;

    /// <summary>10,000 seeds from here have <see cref="HasMoves"/>. The range repeats every 100,000 seeds.</summary>
    public const int FirstMoveSeed = 20_000;

    /// <summary>A thousand seeds from here have a VM that <see cref="Migrates"/>.</summary>
    public const int FirstMigrationSeed = 10_000;

    /// <summary>A seed has <see cref="HasSparseDisks"/> if its value modulo 10,000 is at least this.</summary>
    public const int FirstSparseSeed = 5_000;

    /// <summary>From here on, twenty seeds of each thousand have a disk of four extents. The others have one or two.</summary>
    public const int FirstWideSeed = 260;

    /// <summary>Ten thousand seeds from here on have the faults of <see cref="Faults.CopyChanges"/> instead of a single loss.</summary>
    public const int FirstCopyChangeSeed = 70_000;

    /// <summary>Ten thousand seeds from here on have snapshots, and the faults of <see cref="Faults.SnapshotFaults"/>.</summary>
    public const int FirstSnapshotSeed = 80_000;

    /// <summary>Ten thousand seeds from here on have checksums, and the faults of <see cref="Faults.DamageFaults"/>.</summary>
    public const int FirstChecksumSeed = 90_000;

    /// <summary>100,000 seeds from here on repeat the ranges of the first 100,000 with three copies.</summary>
    public const int FirstThreeCopySeed = 3_000_000;

    /// <summary>Three copies take no checkpoints. So the faults of <see cref="Faults.Outages"/> replace the lost buffers.</summary>
    public const int FirstOutageSeed = FirstThreeCopySeed + FirstBufferLossSeed;

    public const long PacedWindowBytes = 32 << 10;

    public required UserKind Users { get; init; }

    /// <summary>The disks report each grain of zeroes as a hole, and resync and verify skip the holes of both.</summary>
    public required bool HasSparseDisks { get; init; }

    /// <summary>The first and the last value of spec.replicas.</summary>
    public int Copies { get; init; } = 2;

    public bool HasOutages { get; init; }

    public bool HasSingleLoss { get; init; }

    /// <summary>A user empties nodes.</summary>
    public bool HasMoves { get; init; }

    /// <summary>Nothing fails, so the volume must stay in sync.</summary>
    public bool HasOnlyMoves { get; init; }

    /// <summary>The guest is a VM that hands its disk over to another node again and again.</summary>
    public bool Migrates { get; init; }

    public bool ChangesCopies { get; init; }

    public bool HasSnapshots { get; init; }

    public bool HasChecksums { get; init; }

    /// <summary>Blocks change silently on either disk.</summary>
    public bool HasDamage { get; init; }

    public bool HasBuffersInPool { get; init; }

    /// <summary>The guest has one worker, which flushes after most writes through a <see cref="Guests.CommittingDisk"/>.</summary>
    internal bool Commits { get; init; }

    public required bool FreezesGuests { get; init; }

    /// <summary>Each guest has a fencing token.</summary>
    public required bool HasTokens { get; init; }

    public required bool IsLatestWrite { get; init; }

    /// <summary>The largest size of the disk.</summary>
    public required long DiskBytes { get; init; }

    public required bool Grows { get; init; }

    /// <summary>If the disk grows, its first size ends within a word of the dirty map.</summary>
    public long FirstBytes => Grows ? (DiskBytes / 2) - 4096 : DiskBytes;

    /// <summary>The connection has the checkpoint extension. False simulates QEMU or an older agent.</summary>
    public required bool CarriesCheckpoints { get; init; }

    /// <summary>The peers exchange lineages. False simulates an older agent.</summary>
    public required bool KeepsLineage { get; init; }

    /// <summary>A resync can compare the disks. False simulates an older agent.</summary>
    public required bool OffersDigests { get; init; }

    /// <summary>Null if the volume takes no checkpoints.</summary>
    public required TimeSpan? CheckpointInterval { get; init; }

    public required TimeSpan HeartbeatTimeout { get; init; }

    public required TimeSpan PeerTimeout { get; init; }

    public required long BufferBytes { get; init; }

    public required bool DetachesWhenFull { get; init; }

    public required TimeSpan GuestPause { get; init; }

    public required int ResyncChunkBytes { get; init; }

    public required long ResyncBytesPerSecond { get; init; }

    public required long ResyncSettleBytes { get; init; }

    /// <summary>The write window is scaled to the small disk. Most seeds lack that, because its flushes can hide a lost cache.</summary>
    public required bool PacesWrites { get; init; }

    /// <summary>Maximum number of requests in flight per server connection.</summary>
    public required int ServerRequests { get; init; }

    public required int LinkRequests { get; init; }

    /// <summary>Zero means no limit.</summary>
    public required long VerifyBytesPerSecond { get; init; }

    /// <summary>Silent corruption is injected only without checkpoints, because copy-before-write would spread it.</summary>
    public bool MayRot => CheckpointInterval is null;

    public required bool HasSpareNode { get; init; }

    /// <summary>Probability that a call is delivered twice.</summary>
    public required double RepeatsCalls { get; init; }

    public IReadOnlyList<string> Nodes => [.. "abcd"[..(HasSpareNode ? Copies + 1 : Copies)].Select(letter => $"node-{letter}")];

    /// <summary>A small volume on two nodes, with nothing special.</summary>
    public static Profile Plain => Of(1) with
    {
        Users = UserKind.LocalGuests, HasSparseDisks = true, IsLatestWrite = true, DiskBytes = 512 << 10, Grows = false,
        CarriesCheckpoints = true, KeepsLineage = true, OffersDigests = true,
        CheckpointInterval = null, HeartbeatTimeout = TimeSpan.FromSeconds(3), PeerTimeout = TimeSpan.FromSeconds(2),
        BufferBytes = 4 << 20, DetachesWhenFull = false, GuestPause = TimeSpan.FromMilliseconds(500), ResyncChunkBytes = 256 << 10,
        ResyncBytesPerSecond = 0, ResyncSettleBytes = 32 << 20, ServerRequests = 256, LinkRequests = 320, VerifyBytesPerSecond = 0,
        HasSpareNode = false, RepeatsCalls = 0,
    };

    /// <summary>The seed with two copies whose ranges apply.</summary>
    public static long WithTwoCopies(long seed) => seed - FirstThreeCopySeed is >= 0 and < 100_000 and var like ? like : seed;

    public static Profile Of(long seed)
    {
        Profile drawn = Draw(WithTwoCopies(seed));
        if (WithTwoCopies(seed) == seed)
        {
            return drawn;
        }

        return (drawn.HasBuffersInPool ? Faults.Outages.Adapt(drawn) : drawn) with
        {
            Copies = 3,
            IsLatestWrite = true,
            CheckpointInterval = null,
            KeepsLineage = true,
            CarriesCheckpoints = true,
        };
    }

    private static Profile Draw(long seed)
    {
        Dice dice = Dice.For(seed, "profile");
        Profile drawn = new()
        {
            Users = (seed % 1000) switch
            {
                _ when seed is >= FirstLockstepSeed and <= LastLockstepSeed => UserKind.Lockstep,
                >= FirstFollowingSeed => UserKind.FollowingGuests,
                >= FirstPodSeed => UserKind.Pods,
                _ => UserKind.LocalGuests,
            },
            HasSparseDisks = seed % 10_000 >= FirstSparseSeed,
            FreezesGuests = seed % 1000 >= FirstFreezingSeed,
            HasTokens = seed % 1000 >= FirstFreezingSeed && seed % 2 == 1,
            PacesWrites = seed >= FirstPacedSeed && seed % 10 is 4 or 5,
            IsLatestWrite = dice.Chance(0.65),
            DiskBytes = dice.Pick<long>([512 << 10, 512 << 10, 1 << 20, 1 << 20, 2 << 20, 2 << 20, 4608 << 10]),
            CarriesCheckpoints = dice.Chance(0.75),
            CheckpointInterval = dice.Pick([TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(4), TimeSpan.FromSeconds(15)]),
            HeartbeatTimeout = dice.Pick([TimeSpan.FromSeconds(1), TimeSpan.FromSeconds(3)]),
            PeerTimeout = dice.Pick([TimeSpan.FromSeconds(2), TimeSpan.FromSeconds(5), TimeSpan.FromSeconds(10)]),
            BufferBytes = dice.Pick<long>([4 << 20, 14608 << 10]),
            DetachesWhenFull = dice.Chance(0.4),
            GuestPause = dice.Pick([TimeSpan.FromMilliseconds(40), TimeSpan.FromMilliseconds(150), TimeSpan.FromMilliseconds(500)]),
            ResyncChunkBytes = dice.Pick([64 << 10, 256 << 10]),
            KeepsLineage = dice.Chance(0.75),
            ResyncSettleBytes = dice.Pick<long>([32 << 20, 512 << 10, 128 << 10]),
            ServerRequests = dice.Pick([256, 256, 6]),
            LinkRequests = dice.Pick([320, 320, 5]),
            HasSpareNode = dice.Chance(0.25),
            RepeatsCalls = dice.Chance(0.2) ? 0.3 : 0,
            ResyncBytesPerSecond = dice.Chance(0.5) ? 0 : 200 << 10,
            OffersDigests = Dice.For(seed, "digests").Chance(0.85),
            Grows = Dice.For(seed, "growth").Chance(0.3),
            VerifyBytesPerSecond = Dice.For(seed, "verify").Chance(0.5) ? 0 : 400 << 10,
        };
        drawn = seed % 1000 is < FirstWideSeed or >= FirstWideSeed + 20
            ? drawn
            : drawn with { DiskBytes = 13 << 20, ResyncBytesPerSecond = 0, VerifyBytesPerSecond = 0 };
        if (seed is >= FirstChecksumSeed and < FirstChecksumSeed + 10_000)
        {
            return Faults.DamageFaults.Adapt(
                drawn.IsLatestWrite && dice.Chance(0.4) ? drawn with { CheckpointInterval = null } : drawn, seed);
        }

        if (seed is >= FirstSnapshotSeed and < FirstSnapshotSeed + 10_000)
        {
            return Faults.SnapshotFaults.Adapt(drawn, seed);
        }

        if (seed is >= FirstCopyChangeSeed and < FirstCopyChangeSeed + 10_000)
        {
            return Faults.CopyChanges.Adapt(drawn, seed);
        }

        drawn = seed is < FirstSingleLossSeed or >= FirstLockstepSeed ? drawn : drawn with
        {
            HasSingleLoss = true, Users = UserKind.LocalGuests, KeepsLineage = true, CarriesCheckpoints = true, HasSpareNode = false,
            DiskBytes = 512 << 10, GuestPause = TimeSpan.FromSeconds(1),
            Grows = drawn.Grows || Faults.SingleLoss.FaultWithoutOperator(seed) == Faults.FaultKind.GrowthMissed,
        };
        drawn = seed is < FirstBufferLossSeed or >= FirstSingleLossSeed ? drawn : drawn with
        {
            HasBuffersInPool = true, Users = UserKind.LocalGuests, IsLatestWrite = false, HasSpareNode = false, DiskBytes = 512 << 10,
            GuestPause = TimeSpan.FromMilliseconds(500),
        };
        drawn = seed is < FirstCommitSeed or >= FirstBufferLossSeed ? drawn : drawn with { Commits = true, Users = UserKind.LocalGuests };
        drawn = (seed % 100_000) - FirstMoveSeed is < 0 or >= 10_000 ? drawn : drawn with
        {
            HasOnlyMoves = seed % 20 == 0 && drawn.Users == UserKind.LocalGuests, // The other users cause faults of their own.
            HasMoves = true, HasSpareNode = true, KeepsLineage = true, CarriesCheckpoints = true,
            DiskBytes = Math.Min(drawn.DiskBytes, 1 << 20),
        };
        drawn = seed - FirstMigrationSeed is < 0 or >= 1000 ? drawn : drawn with
        {
            Migrates = true, Users = UserKind.FollowingGuests, IsLatestWrite = true, CheckpointInterval = null, DiskBytes = 512 << 10,
        };
        drawn = drawn.Users == UserKind.LocalGuests ? drawn : drawn with { KeepsLineage = true, Grows = false };
        drawn = drawn.Users == UserKind.Lockstep
            ? drawn with { IsLatestWrite = true, CheckpointInterval = null, DiskBytes = 512 << 10 }
            : drawn;
        return drawn.IsLatestWrite && dice.Chance(0.4) ? drawn with { CheckpointInterval = null } : drawn;
    }
}
