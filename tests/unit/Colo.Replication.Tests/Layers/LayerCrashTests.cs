using Colo.Blocks;
using Colo.Contracts;
using static Colo.Replication.Tests.Layers.LayerSteps;

namespace Colo.Replication.Tests.Layers;

/// <summary>Random writes, snapshots and removals against a model. The process dies at a random change of a file.</summary>
public sealed class LayerCrashTests
{
    private const int Sector = 512, Length = (12 * Grain) + 4096, Sectors = Length / Sector;

    private readonly Dictionary<string, byte[]> snapshots = new(StringComparer.Ordinal);

    /// <summary>For each sector: its flushed content, and all later ones. The last is the one that was acknowledged last.</summary>
    private List<byte[]>[] versions = [];

    /// <summary>A write that was not acknowledged.</summary>
    private (int Offset, byte[] Data)? unsure;
    private int cuts;

    [Theory]
    [InlineData(false)]
    [InlineData(true)]
    public async Task No_snapshot_changes_and_no_promised_write_is_lost(bool losesPower)
    {
        for (int seed = 0; seed < 60; seed++)
        {
            Random random = new(seed);
            VolatilePool pool = new([.. random.RandomBytes(Length / 2), .. new byte[Length / 2]]);
            LayeredDisk disk = await pool.OpenAsync();
            snapshots.Clear();
            Reset(pool.Disk.Cache);
            for (int crash = 0; crash < 6; crash++)
            {
                pool.ChangesLeft = random.Next(80);
                while (pool.ChangesLeft > 0 && await TryStepAsync(disk, random))
                {
                }

                string when = $"seed {seed}, crash {crash}";
                pool.ChangesLeft.ShouldBe(0, $"a step failed before the process died: {when}");
                disk = await pool.RestartAsync(disk, losesPower ? random : null);
                await CheckAsync(disk, losesPower, when);
            }

            await disk.DisposeAsync();
        }
    }

    private byte[] Latest => [.. versions.SelectMany(sector => sector[^1])];

    private void Reset(byte[] content) =>
        (versions, unsure) = ([.. content.Chunk(Sector).Select(sector => new List<byte[]> { sector })], null);

    private async Task<bool> TryStepAsync(LayeredDisk disk, Random random)
    {
        try
        {
            switch (random.Next(12))
            {
                case 0 or 1 when snapshots.Count < 4:
                    snapshots[(await disk.CutAsync(++cuts)).Id] = Latest;
                    Reset(Latest);
                    return true;
                case 2 when snapshots.Count > 0:
                    string id = snapshots.Keys.ElementAt(random.Next(snapshots.Count));
                    snapshots.Remove(id);
                    await disk.RemoveAsync(id);
                    return true;
                case 3:
                    (await disk.FlushAsync()).Require("a flush");
                    Reset(Latest);
                    return true;
                default:
                    return await TryWriteAsync(disk, random);
            }
        }
        catch (IOException)
        {
            return false;
        }
    }

    private async Task<bool> TryWriteAsync(LayeredDisk disk, Random random)
    {
        int first = random.Next(Sectors), count = Math.Min(random.Next(4) == 0 ? 200 : random.Next(1, 17), Sectors - first);
        bool isZero = random.Next(6) == 0;
        RequestFlags flags = random.Next(6) == 0 ? RequestFlags.ForceUnitAccess : RequestFlags.None;
        byte[] data = isZero ? new byte[count * Sector] : random.RandomBytes(count * Sector);
        BlockStatus status = await (isZero
            ? disk.WriteZeroesAsync(new(first * Sector, data.Length), flags)
            : disk.WriteAsync(first * Sector, data, flags));
        unsure = status == BlockStatus.Ok ? null : (first * Sector, data);
        foreach ((int index, byte[] sector) in status == BlockStatus.Ok ? data.Chunk(Sector).Index() : [])
        {
            versions[first + index] = flags == RequestFlags.None ? [.. versions[first + index], sector] : [sector];
        }

        return status == BlockStatus.Ok;
    }

    private async Task CheckAsync(LayeredDisk disk, bool hasLostPower, string when)
    {
        byte[] content = (await disk.ReadAllAsync())!, attempted = Latest;
        unsure?.Data.CopyTo(attempted, unsure.Value.Offset);
        foreach ((int index, byte[] sector) in content.Chunk(Sector).Index())
        {
            (hasLostPower ? versions[index] : versions[index][^1..]).Append(attempted[(index * Sector)..((index + 1) * Sector)])
                .Any(allowed => allowed.AsSpan().SequenceEqual(sector)).ShouldBeTrue($"sector {index} is wrong: {when}");
        }

        await disk.ShouldBeMaintainedAsync(when);
        foreach ((string id, byte[] expected) in snapshots)
        {
            await disk.ShouldHoldAsync(id, expected, when);
        }

        disk.List().ShouldAllBe(report => report.Stage == SnapshotStage.Complete && !report.Damaged);
        (await disk.FlushAsync()).ShouldBe(BlockStatus.Ok);
        Reset(content);
    }
}
