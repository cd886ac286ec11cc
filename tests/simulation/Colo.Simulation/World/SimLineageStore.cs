using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>Simulates the agent's LineageStore. It shares the disk's faults, and passes each write to the checks.</summary>
internal sealed class SimLineageStore(AgentParts parts, LineageFiles files) : ILineageStore
{
    private readonly Dice dice = parts.World.DiskDice(parts.Machine);

    public IJournalStore? Journal { get; } = new SimJournal(parts);

    public ValueTask<LineageRecord> ReadAsync()
    {
        ThrowIfCorrupt(files.IsRecordRotten, "lineage.state");
        return new(files.Record);
    }

    public async ValueTask WriteAsync(LineageRecord record)
    {
        if (parts.Machine.Disk.LineageHangs)
        {
            TaskCompletionSource resumed = new();
            parts.Machine.Disk.Hang(() => parts.Process.Do(resumed.SetResult), parts.World.Engine.Elapsed);
            await resumed.Task;
        }

        ThrowIfFailing();
        if (parts.Machine.Uncovered is not null)
        {
            // The other lineage files stay open. This one is written by its path.
            throw new StateFileException(StateFileError.Io, "lineage.state", "the pool is not mounted");
        }

        parts.World.Clearing.Writes(parts.Machine, files, record);
        files.Record = record;
    }

    public ValueTask<IReadOnlyList<int>> ReadActivityAsync()
    {
        ThrowIfCorrupt(files.IsActivityRotten, "lineage.map");
        return new(files.Activity);
    }

    public ValueTask WriteActivityAsync(IReadOnlyList<int> extents)
    {
        ThrowIfFailing();
        parts.World.Clearing.Evicts(parts.Machine, files, files.Activity.Except(extents));
        files.Activity = [.. extents];
        return ValueTask.CompletedTask;
    }

    public ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination)
    {
        files.Read(offsetBytes, destination.Span);
        return ValueTask.CompletedTask;
    }

    public void WriteMap(long offsetBytes, ReadOnlySpan<byte> source)
    {
        ThrowIfFailing();
        parts.World.Clearing.Writes(parts.Machine, files, offsetBytes, source);
        files.Write(offsetBytes, source);
    }

    public async ValueTask SyncMapAsync()
    {
        (long Number, byte[] Map) begun = files.BeginSync();
        await parts.Process.Time.DelayAsync(TimeSpan.FromMicroseconds(100 + dice.Below(600)) + parts.Machine.Disk.Slowness);
        ThrowIfFailing();
        if (parts.Machine.Disk.MapSyncFails)
        {
            throw new IOException("the map cannot be synced");
        }

        files.EndSync(begun);
    }

    private static void ThrowIfCorrupt(bool isRotten, string file)
    {
        if (isRotten)
        {
            throw new StateFileException(StateFileError.Torn, file, "its checksum is wrong");
        }
    }

    private void ThrowIfFailing()
    {
        if (parts.Process.IsDead)
        {
            throw new ProcessKilledException();
        }

        if (parts.Machine.Disk.LineageFails || dice.Chance(parts.Machine.Disk.FlushFails * 0.5))
        {
            throw new IOException("the lineage cannot be written");
        }

        if (dice.Chance(parts.Machine.Disk.IsFull * 0.1))
        {
            throw new StateFileException(
                StateFileError.Io, "lineage", "cannot be written", new IOException("full", (int)BlockStatus.NoSpace));
        }
    }
}
