using Colo.Blocks;
using Colo.Contracts;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Engine;
using Colo.Simulation.World;

namespace Colo.Simulation.Snapshots;

/// <summary>Reads the recorded snapshots from all copies. The first read of each fixes its content.</summary>
internal sealed class SnapshotChecks(SimWorld world)
{
    private readonly Dictionary<string, Func<int[], ViolationException?>?> windows = new(StringComparer.Ordinal);
    private readonly Dictionary<string, int[]> contents = new(StringComparer.Ordinal);

    public void Recorded(string id, Func<int[], ViolationException?>? window) => windows[id] = window;

    public int[]? ContentOf(string id) => contents.GetValueOrDefault(id);

    public static bool Holds(Machine machine, string id) => machine.State?.Layers.Any(layer => layer.Id == id && layer.IsComplete) == true;

    /// <summary>Invariant 24. It is called before each write of a sector.</summary>
    public void CheckOverwrite(Machine machine, Medium disk, int sector, ReadOnlySpan<byte> next)
    {
        if (machine.State?.Layers is not [.., { IsComplete: true } newest] || (long)sector * Medium.SectorBytes >= newest.Size
            || next.SequenceEqual(disk.CachedSector(sector)))
        {
            return;
        }

        long entryAt = LayerLayout.EntryAt((long)sector * Medium.SectorBytes / LayerLayout.GrainBytes);
        bool isSaved = disk.Layers.TryGetValue(newest.Id, out Medium? layer)
            && !layer.StableSector((int)(entryAt / Medium.SectorBytes)).Slice((int)(entryAt % Medium.SectorBytes), LayerEntry.Bytes)
                .IsAllZero();
        if (!isSaved && machine.Agent?.Volume.Disk?.List() is [.., { Stage: SnapshotStage.Complete }])
        {
            world.Violated(new("24 the old content is durable first", $"{machine.Node} overwrites sector {sector} of {newest.Id}"));
        }
    }

    public async Task RunAsync(SimProcess watcher)
    {
        Dice dice = world.NewDice("snapshot reads");
        while (true)
        {
            await watcher.Time.DelayAsync(dice.Between(TimeSpan.FromMilliseconds(50), TimeSpan.FromMilliseconds(700)));
            string[] recorded = [.. world.Snapshots.Recorded];
            if (recorded.FirstOrDefault(id => !world.Machines.Any(machine => Holds(machine, id))) is { } lost)
            {
                world.Violated(new("26 the last copy of a snapshot stays", $"no node has {lost}"));
            }

            if (recorded.Length > 0 && dice.Pick(world.Machines) is { IsRunning: true, Process.IsPaused: false } reader)
            {
                world.Own(reader.Process, TryCheckAsync(reader, dice.Pick(recorded), dice.Pick(recorded)));
            }
        }
    }

    /// <summary>False if the copy lacks the snapshot, or cannot read it now.</summary>
    public async Task<bool> TryCheckAsync(Machine machine, string id, string otherId)
    {
        try
        {
            if (machine.Agent?.Volume.Disk is not { } disk || !Holds(machine, id))
            {
                return false;
            }

            IBlockDevice device = await disk.OpenSnapshotAsync(id);
            byte[] bytes = new byte[device.LengthBytes];
            int[]? values = await device.ReadAsync(0, bytes) == BlockStatus.Ok ? Content.ValuesOf(bytes)
                : world.Profile.HasDamage ? await ReadBlocksAsync(device, bytes)
                : null;
            if (values is null)
            {
                return false;
            }

            Compare(machine, id, values);
            await CheckHolesAsync(device, bytes, id);
            await (contents.ContainsKey(otherId) && Holds(machine, otherId) ? CheckChangesAsync(disk, id, otherId) : Task.CompletedTask);
            return true;
        }
        catch (Exception e) when (FaultMapping.IsExpected(e))
        {
            return false;
        }
    }

    /// <summary>Null if a block fails whose grain was never damaged. A layer saves a whole grain as unreadable.</summary>
    private async Task<int[]?> ReadBlocksAsync(IBlockDevice device, byte[] bytes)
    {
        int[] values = new int[bytes.Length / Medium.SectorBytes];
        for (int block = 0; block < bytes.Length / Medium.BlockBytes; block++)
        {
            Memory<byte> content = bytes.AsMemory(block * Medium.BlockBytes, Medium.BlockBytes);
            if (await device.ReadAsync(block * Medium.BlockBytes, content) == BlockStatus.Ok)
            {
                Content.ValuesOf(content.Span, block * Medium.BlockSectors).CopyTo(values, block * Medium.BlockSectors);
                continue;
            }

            const int GrainBlocks = LayerLayout.GrainBytes / Medium.BlockBytes;
            if (!Enumerable.Range(block / GrainBlocks * GrainBlocks, GrainBlocks).Any(world.Damage.EverDamaged.Contains))
            {
                return null;
            }

            world.Coverage.Count("case:a snapshot has a damaged block");
            content.Span.Clear();
            Array.Fill(values, Content.Unreadable, block * Medium.BlockSectors, Medium.BlockSectors);
        }

        return values;
    }

    private void Compare(Machine machine, string id, int[] values)
    {
        world.Coverage.Count("check:21 a snapshot is read");
        contents.TryAdd(id, values);
        if (windows.Remove(id, out Func<int[], ViolationException?>? window) && window?.Invoke(values) is { } violation)
        {
            world.Violated(violation);
        }

        int[] known = contents[id];
        for (int i = 0; i < Math.Min(values.Length, known.Length); i++)
        {
            known[i] = known[i] == Content.Unreadable ? values[i] : known[i];
            values[i] = values[i] == Content.Unreadable ? known[i] : values[i];
        }

        if (values.AsSpan().CommonPrefixLength(contents[id]) is var sector && sector < Math.Max(values.Length, contents[id].Length))
        {
            world.Violated(new("21 a snapshot never changes", $"sector {sector} of {id} differs on {machine.Node}"));
        }
    }

    private async Task CheckHolesAsync(IBlockDevice device, byte[] bytes, string id)
    {
        await foreach (BlockRange data in device.DataRangesAsync(new(0, bytes.Length)))
        {
            bytes.AsSpan((int)data.Offset, (int)data.Length).Clear();
        }

        if (!bytes.AsSpan().IsAllZero())
        {
            world.Violated(new("21 a snapshot never changes", $"{id} reports data as a hole"));
        }
    }

    private async Task CheckChangesAsync(LayeredDisk disk, string id, string otherId)
    {
        DirtyBitmap changes = world.Mutant.Change(await disk.ChangesAsync(id, otherId));
        (int[] one, int[] other) = (contents[id], contents[otherId]);
        for (int sector = 0; sector < one.Length; sector++)
        {
            if (other.ElementAtOrDefault(sector) is var value && one[sector] != value && Math.Min(one[sector], value) != Content.Unreadable
                && !changes.IsSet((long)sector * Medium.SectorBytes))
            {
                world.Violated(new("25 the changes cover every difference", $"sector {sector} differs between {id} and {otherId}"));
            }
        }
    }
}
