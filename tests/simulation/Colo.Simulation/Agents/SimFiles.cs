using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.Faults;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;
using Microsoft.Extensions.Logging;

namespace Colo.Simulation.Agents;

/// <summary>A replica's files on a simulated machine.</summary>
internal sealed class SimFiles(AgentParts parts) : IReplicaFiles
{
    private Machine Machine => parts.Machine;

    public string Disk => "disk.raw";

    public string State => "replica.state";

    public string GuestSocket => parts.Node;

    public string VmViewSocket => "";

    public bool HasDisk => (Machine.Uncovered is { } other ? other.Medium : Machine.Medium) is not null;

    public bool HasFailedFlush => Machine.Medium is { HasFailedFlush: true };

    public bool HasInterruptedFlush =>
        Machine is { Medium.HasInterruptedFlush: true, NeverDiesInFlush: false } && parts.Mutant.SeesInterruptedFlush;

    public IReplicaStateFile OpenState() => new SimStateFile(parts.Process, Machine, parts.Coverage, parts.Mutant.WaitsForState)
    {
        Narrator = parts.World.Narrator,
    };

    public void Create()
    {
    }

    public string CreateDisk(long sizeBytes)
    {
        Machine.Medium = new Medium(sizeBytes, parts.Profile.DiskBytes);
        if (parts.Profile.HasSnapshots && Machine.Medium is var disk)
        {
            disk.BeforeWrite = (sector, next) => parts.World.SnapshotChecks.CheckOverwrite(Machine, disk, sector, next);
        }

        Machine.Lineage = new LineageFiles(sizeBytes);
        Machine.HasLostWrites = false;
        return Machine.DiskIdentity;
    }

    /// <summary>Takes time before each file, so that a fault can interrupt it.</summary>
    public async Task GrowAsync(long formerBytes, long sizeBytes)
    {
        parts.Coverage.Count(Schedule.GrowthBegins);
        await StepAsync();
        Machine.Medium!.LengthBytes = sizeBytes;
        await StepAsync();
        Machine.Lineage!.GrainCount = sizeBytes / LineageFiles.GrainBytes;

        async Task StepAsync()
        {
            await parts.Process.Time.DelayAsync(TimeSpan.FromMilliseconds(20) + Machine.Disk.Slowness);
            if (parts.Process.IsDead)
            {
                throw new ProcessKilledException();
            }

            if (parts.World.DiskDice(Machine).Chance(Machine.Disk.IsFull))
            {
                throw new IOException("the files cannot grow: the pool is full");
            }
        }
    }

    public ILocalDisk OpenDisk(ReplicaSpec spec)
    {
        parts.World.Sizes.Opens(Machine, spec);
        SimDisk disk = new(parts.Process, Machine.Medium!, Machine.Disk, parts.World.DiskDice(Machine))
        {
            // The agent also flushes on its own. It is a documented limit that a power loss after a failed flush may lose data.
            FlushFailed = spec.Role == Role.Primary ? parts.World.Registers.FlushFailed : null,
            Writes = (offset, content) => Checks.JournalChecks.Writes(parts.World, Machine, offset, content),
            IsSparse = parts.Profile.HasSparseDisks,
        };
        Machine.OpenDisk = disk;
        Machine.Medium!.HasInterruptedFlush = false;
        Machine.Medium.CacheMark = Machine.CacheLife;
        return new OpenedDisk(parts.Mutant.Wrap(parts.World.Damage.WatchDisk(disk, parts), spec.Role, parts), disk, parts.Mutant);
    }

    public Task<ILocalDisk> OpenDiskToReadAsync(StoredReplica state)
    {
        SimDisk disk =
            new(parts.Process, Machine.Medium!, Machine.Disk, parts.World.DiskDice(Machine)) { Capabilities = new(IsReadOnly: true) };
        parts.Coverage.Count("case:a closed copy serves its snapshots");
        return Task.FromResult<ILocalDisk>(new OpenedDisk(parts.World.Damage.WatchDisk(disk, parts), disk, Mutant.None));
    }

    public ILayerFiles Layers => new SimLayerFiles(parts, Machine.Medium!);

    public IChecksumFile? Checksums => parts.Profile.HasChecksums ? new SimChecksumFile(parts, Machine.Medium!) : null;

    public string CacheLife(StoredReplica last)
    {
        if (!parts.Process.IsDead)
        {
            Machine.ReopenDisk();
        }

        bool isIntact = Machine.Medium?.CacheMark == Machine.CacheLife || !parts.Mutant.SeesRemounts;
        return last.KeepsCacheLife($"{Machine.Boot}/", () => isIntact) ? last.BootId : Machine.CacheLife;
    }

    public Task CheckBeforeOpenAsync(ReplicaMetadata metadata, ILogger log)
    {
        if (metadata.Current.Contradiction(Machine.DiskIdentity, changedMicroseconds: 0) is { } contradiction)
        {
            throw new VolumeFaultException(VolumeFaultKind.Damaged, $"the disk {contradiction}");
        }

        // The agent evicts the pages after every crash. That changes the content only in this case.
        if (HasInterruptedFlush && !HasFailedFlush && metadata.Current.Spec.Role == Role.Primary)
        {
            Machine.Medium!.DropCache();
        }

        return Task.CompletedTask;
    }

    public Task RequireInPlaceAsync(StoredReplica state) =>
        HasDisk && Machine.Uncovered is null && state.DiskIdentity == Machine.DiskIdentity
            ? Task.CompletedTask
            : throw new VolumeFaultException(VolumeFaultKind.Damaged, "the path no longer leads to the open disk");

    public Task RequireAcceptedAsync(string contradiction, ReplicaMetadata metadata, ILogger log) =>
        throw new VolumeFaultException(VolumeFaultKind.Damaged, contradiction);

    public StoredReplica Closed(StoredReplica state) => state with { Clean = true };

    public IBufferStore Buffers(ReplicaSpec spec) =>
        parts.Mutant.Wrap(
            new SimEpochStore(
                parts.Process, Machine.Buffers, Machine.Medium, spec.Role == Role.Primary ? $"{Machine.Boot}/" : Machine.CacheLife,
                spec.SizeBytes, parts.World.DiskDice(Machine))
            {
                StoredDespiteError = record =>
                {
                    if (record.IsInSync)
                    {
                        parts.World.Forced.MayHaveClosed(Machine.Node);
                    }
                },
            },
            parts);

    public Task<IReplicaLineageFiles> OpenLineageAsync(long sizeBytes, bool isMapLost) =>
        Task.FromResult<IReplicaLineageFiles>(
            new OpenedLineage(parts.Mutant.Wrap(new SimLineageStore(parts, Machine.Lineage!), parts), parts));

    public Task<LineageRecord?> TryReadLineageAsync() => Task.FromResult(Machine.Lineage?.Record);

    /// <summary>The simulation never uses these files again, so it drops them.</summary>
    public string SetAside(bool isForGood)
    {
        Forget();
        return "";
    }

    public void Delete()
    {
        if (!parts.Process.IsDead)
        {
            parts.World.Forced.Deletes(Machine);
        }

        Forget();
    }

    private void Forget()
    {
        if (!parts.Process.IsDead)
        {
            parts.World.Forced.Gone(Machine.Node);
            Machine.Buffers.Clear();
            (Machine.Medium, Machine.Lineage, Machine.State, Machine.IsStateRotten) = (null, null, null, false);
        }
    }

    internal sealed class OpenedDisk(IBlockDevice wrapped, SimDisk disk, Mutant mutant) : WrappedDevice(wrapped), ILocalDisk
    {
        public BlockStatus FlushFailure => disk.HasFailedFlush && mutant.SeesFailedFlush ? BlockStatus.IoError : BlockStatus.Ok;

        public ValueTask<BlockStatus> DropCacheAsync(BlockRange range)
        {
            if (mutant.DropsCache)
            {
                disk.DropCache();
            }

            return new(BlockStatus.Ok);
        }
    }

    private sealed class OpenedLineage(ILineageStore wrapped, AgentParts parts) : WrappedLineage(wrapped), IReplicaLineageFiles
    {
        public BlockStatus FlushFailure => BlockStatus.Ok;

        public int DamagedSectors => 0;

        public async Task<string?> FindOldCopyAsync(long knownWrites) =>
            (await ReadAsync()).Writes is var writes && writes < knownWrites
                ? $"the lineage is at write {writes}, and had been at {knownWrites}"
                : null;

        public Task FlushRollbackGuardAsync() => Task.CompletedTask;

        public ValueTask DisposeAsync()
        {
            // A replica closes these files last.
            (parts.Process.IsDead ? null : parts.Machine.FilesClosed)?.Invoke();
            return ValueTask.CompletedTask;
        }
    }
}

/// <summary>Writes are atomic and durable.</summary>
internal sealed class SimStateFile(SimProcess process, Machine machine, Coverage coverage, bool waitsForDisk) : IReplicaStateFile
{
    public Transcripts.Narrator? Narrator { get; init; }

    public Task<StoredReplica?> ReadAsync() => machine.IsStateRotten
        ? throw new VolumeFaultException(VolumeFaultKind.Damaged, "the replica's state is damaged: its checksum is wrong")
        : Task.FromResult(machine.State);

    public Task BeginAsync(StoredReplica first) => WriteAsync(first, isFirst: true);

    public Task WriteAsync(StoredReplica state) => WriteAsync(state, isFirst: false);

    private async Task WriteAsync(StoredReplica state, bool isFirst)
    {
        if (process.IsDead)
        {
            throw new ProcessKilledException();
        }

        if (machine.Disk is { Hangs: true, ProbeResponds: false } && waitsForDisk)
        {
            TaskCompletionSource goesOn = new();
            machine.Disk.Hang(() => process.Do(goesOn.SetResult), process.Engine.Elapsed);
            await goesOn.Task;
        }

        if (machine.HungStateWrites is { } hung)
        {
            TaskCompletionSource resumed = new();
            hung.Add(() => process.Do(resumed.SetResult));
            await resumed.Task;
        }

        if (!isFirst && (machine.Uncovered is { } found ? found.State : machine.State) is null)
        {
            throw new StateFileException(StateFileError.Io, "replica.state", "its directory does not exist");
        }

        if (machine.Uncovered is { } other)
        {
            machine.Uncovered = other with { State = state };
            return;
        }

        if (machine is { Buffers.IsInPool: true, State.Promoting: false } && state.Promoting)
        {
            coverage.Count(BufferLoss.PromotionStored);
        }

        Narrator?.Say(machine.Node, Transcripts.StoredChanges.Of(machine.State, state));
        machine.State = state;
    }
}
