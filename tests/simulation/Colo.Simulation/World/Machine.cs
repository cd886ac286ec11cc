using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>One node: its disk, its memory, and the agent process that runs there now.</summary>
internal sealed class Machine(string node)
{
    public string Node => node;

    public Medium? Medium { get; set; }

    /// <summary>Which file the disk is: another one, where it was copied into its place.</summary>
    public string DiskIdentity { get; set; } = "disk 1";

    public DiskFaults Disk { get; } = new();

    /// <summary>The disk file that an agent opened last.</summary>
    public SimDisk? OpenDisk { get; set; }

    public BufferMemory Buffers { get; } = new();

    public LineageFiles? Lineage { get; set; }

    /// <summary>The agent's state file: written as one, durable when the write returns.</summary>
    public StoredReplica? State { get; set; }

    /// <summary>Its checksum is wrong.</summary>
    public bool IsStateRotten { get; set; }

    public long Boot { get; private set; } = 1;

    /// <summary>How often the pool was unmounted under an open replica, and mounted again.</summary>
    public long Remounts { get; private set; }

    /// <summary>Since then nothing that was written can have been lost.</summary>
    public string CacheLife => $"{Boot}/{Remounts}";

    /// <summary>The last call that asked its agent to delete a copy.</summary>
    public DeleteRequest? LastDelete { get; set; }

    public bool IsUp { get; private set; } = true;

    /// <summary>Power was lost with unflushed writes, and the copy was not filled since.</summary>
    public bool HasLostWrites { get; set; }

    /// <summary>How often this replica has become one of a pair.</summary>
    public long Attaches { get; set; }

    /// <summary>Since when its primary has had no secondary and no answer of the record; null: it has one of them, or is no primary.</summary>
    public TimeSpan? SuspendedAt { get; set; }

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
    }

    public void PowerOn() => IsUp = true;

    /// <summary>The device was away for a moment: what was not flushed is gone. The machine goes on, with all that is in its memory.</summary>
    public void Remount(Dice dice)
    {
        Remounts++;
        HasLostWrites |= Medium?.LosePower(dice) > 0;
        Lineage?.LosePower(dice);
    }

    /// <summary>Takes away what lies in the pool. The buffers lie in memory.</summary>
    public Pool Unmount()
    {
        Pool pool = new(Medium, Lineage, State, IsStateRotten, HasLostWrites, DiskIdentity);
        (Medium, Lineage, State, IsStateRotten, HasLostWrites) = (null, null, null, false, false);
        return pool;
    }

    public void Mount(Pool pool) =>
        (Medium, Lineage, State, IsStateRotten, HasLostWrites, DiskIdentity) =
        (pool.Medium, pool.Lineage, pool.State, pool.IsStateRotten, pool.HasLostWrites, pool.DiskIdentity);

    /// <summary>Of the powered-off machine; null: it holds no replica.</summary>
    public Backup? BackUp() => State is { } state && Medium is { } medium ? new(medium.Copy(), Lineage?.Copy(), state, Buffers.Record, DiskIdentity) : null;

    public void PutBack(Backup old)
    {
        (Medium, Lineage, State, DiskIdentity) = (old.Medium.Copy(), old.Lineage?.Copy(), old.State, old.DiskIdentity);
        (Buffers.Record, Buffers.RecordDisk) = (old.Epoch, Medium);
        HasLostWrites = false;
    }
}

/// <summary>What lies in a machine's pool.</summary>
internal sealed record Pool(Medium? Medium, LineageFiles? Lineage, StoredReplica? State, bool IsStateRotten, bool HasLostWrites, string DiskIdentity);

/// <summary>All that a machine has of its replica, at one moment.</summary>
internal sealed record Backup(Medium Medium, LineageFiles? Lineage, StoredReplica State, EpochRecord Epoch, string DiskIdentity);
