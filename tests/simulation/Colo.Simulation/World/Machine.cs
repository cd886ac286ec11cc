using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>A node with its disk, its memory and its current agent process.</summary>
internal sealed class Machine(string node)
{
    public string Node => node;

    public Medium? Medium { get; set; }

    /// <summary>Identity of the disk file. It changes when the file is replaced by a copy.</summary>
    public string DiskIdentity { get; set; } = "disk 1";

    public DiskFaults Disk { get; } = new();

    /// <summary>The disk file that an agent opened last.</summary>
    public SimDisk? OpenDisk { get; set; }

    public BufferMemory Buffers { get; init; } = new();

    public LineageFiles? Lineage { get; set; }

    /// <summary>In tmpfs, so it stays if the pool is replaced.</summary>
    public List<byte>? Journal { get; set; }

    public (Colo.Replication.JournalOwner Owner, List<Colo.Blocks.BlockRange> Ranges)? ChecksumJournal { get; set; }

    /// <summary>The agent's state file. Writes are atomic and durable.</summary>
    public StoredReplica? State { get; set; }

    /// <summary>The state file's checksum is wrong.</summary>
    public bool IsStateRotten { get; set; }

    /// <summary>Continues the writes of replica.state that hang. Null while that file works.</summary>
    public List<Action>? HungStateWrites { get; set; }

    /// <summary>The files at the paths of a detached pool, while the agent still has the former ones open. Otherwise null.</summary>
    public Pool? Uncovered { get; set; }

    /// <summary>Called when the agent has closed the replica's files, and before a new agent starts.</summary>
    public Action? FilesClosed { get; set; }

    public long Boot { get; private set; } = 1;

    /// <summary>How often the page cache was lost while the machine kept running.</summary>
    public long CacheLosses { get; private set; }

    /// <summary>Changes whenever unflushed writes may have been lost.</summary>
    public string CacheLife => $"{Boot}/{CacheLosses}";

    public DeleteRequest? LastDelete { get; set; }

    public bool IsUp { get; private set; } = true;

    /// <summary>A power loss has dropped unflushed writes, and no resync has restored them yet.</summary>
    public bool HasLostWrites { get; set; }

    /// <summary>Every flush counts as complete when the agent is killed.</summary>
    public bool NeverDiesInFlush { get; set; }

    /// <summary>A <see cref="Faults.Revert"/> has put a snapshot back, and waits for its first attach.</summary>
    public bool IsReverted { get; set; }

    /// <summary>Number of attaches that this replica took part in.</summary>
    public long Attaches { get; set; }

    /// <summary>When the primary became Suspended. Null in any other state.</summary>
    public TimeSpan? SuspendedAt { get; set; }

    /// <summary>Delays the answer to an announcement of this primary.</summary>
    public TimeSpan AnnouncementDelay { get; set; }

    /// <summary>Called before this primary sends an announcement. Returns how long it stalls.</summary>
    public Func<TimeSpan>? BeforeAnnouncement { get; set; }

    public Action? BeforeRemoteFlush { get; set; }

    public Action? BeforeLineageRead { get; set; }

    /// <summary>The latest sync point that it has confirmed since an announcement.</summary>
    public (Colo.Replication.PrimaryReplica? From, long Number)? SyncPoint { get; set; }

    public SimAgent? Agent { get; set; }

    public SimProcess? Process => Agent?.Process;

    public bool IsRunning => IsUp && Process is { IsDead: false };

    public void PowerOff(Dice dice)
    {
        IsUp = false;
        Boot++;
        if (Medium?.LosePower(dice) > 0)
        {
            HasLostWrites = true;
        }

        Lineage?.LosePower(dice);
        Buffers.LosePower();
        (Journal, ChecksumJournal) = (null, null);
    }

    public void PowerOn() => IsUp = true;

    public void EndStateHang()
    {
        (List<Action>? hung, HungStateWrites) = (HungStateWrites, null);
        hung?.ForEach(resume => resume());
    }

    /// <summary>Loses unflushed writes, as when the device disappears briefly. The machine keeps its memory.</summary>
    public void Remount(Dice dice)
    {
        CacheLosses++;
        HasLostWrites |= Medium?.LosePower(dice) > 0;
        Lineage?.LosePower(dice);
        Buffers.Remount(dice);
    }

    /// <summary>After a clean close, the agent cannot tell that the pool was mounted again.</summary>
    public void RemountAfterStop(Dice dice)
    {
        Remount(dice);
        CacheLosses -= State is { Clean: true } ? 1 : 0;
    }

    /// <summary>If a flush has failed, the agent drops the disk's page cache and continues as after a power loss.</summary>
    public void ReopenDisk()
    {
        if (Medium is { HasFailedFlush: true })
        {
            CacheLosses++;
            HasLostWrites |= Medium.DropCache();
        }
    }

    /// <summary>Removes the pool's files. The buffers stay, because they are in memory.</summary>
    public Pool Unmount()
    {
        Pool pool = new(Medium, Lineage, State, IsStateRotten, HasLostWrites, DiskIdentity);
        (Medium, Lineage, State, IsStateRotten, HasLostWrites) = (null, null, null, false, false);
        return pool;
    }

    public void Mount(Pool pool) =>
        (Medium, Lineage, State, IsStateRotten, HasLostWrites, DiskIdentity) =
        (pool.Medium, pool.Lineage, pool.State, pool.IsStateRotten, pool.HasLostWrites, pool.DiskIdentity);

    /// <summary>Takes an offline backup. Returns null if the machine has no replica.</summary>
    public Backup? BackUp() =>
        State is { } state && Medium is { } medium ? new(medium.Copy(), Lineage?.Copy(), state, Buffers.Record, DiskIdentity) : null;

    public void PutBack(Backup old)
    {
        (Medium, Lineage, State, DiskIdentity) = (old.Medium.Copy(), old.Lineage?.Copy(), old.State, old.DiskIdentity);
        (Buffers.Record, Buffers.RecordDisk) = (old.Epoch, Medium);
        HasLostWrites = false;
    }
}

/// <summary>The files in a machine's pool.</summary>
internal sealed record Pool(
    Medium? Medium, LineageFiles? Lineage, StoredReplica? State, bool IsStateRotten, bool HasLostWrites, string DiskIdentity);

/// <summary>A snapshot of all files of a replica.</summary>
internal sealed record Backup(Medium Medium, LineageFiles? Lineage, StoredReplica State, EpochRecord Epoch, string DiskIdentity);
