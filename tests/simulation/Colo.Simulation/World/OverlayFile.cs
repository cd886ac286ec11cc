using Colo.Simulation.Engine;

namespace Colo.Simulation.World;

/// <summary>The grains of one buffer. They survive a crash of the process, but not a power loss.</summary>
internal sealed class OverlayFile
{
    /// <summary>A grain of zeroes takes no space, as in a qcow2 image.</summary>
    public static readonly byte[] Zeroes = new byte[SimOverlay.Grain];

    /// <summary>The last flushed content of each changed grain. Null means that it was a hole.</summary>
    private readonly SortedDictionary<long, byte[]?> onDisk = [];

    public Dictionary<long, byte[]> Grains { get; } = [];

    /// <summary>Number of grains that take space.</summary>
    public long DataGrains { get; set; }

    /// <summary>A writeback has failed, and no flush has reported that yet.</summary>
    public bool HasUnreportedError { get; private set; }

    /// <summary>The agent notes this in tmpfs, so it survives a restart and a remount.</summary>
    public bool HasFailedFlush { get; set; }

    /// <summary>Call it before a grain of a buffer in the pool changes.</summary>
    public void MarkUnflushed(long grain)
    {
        byte[]? content = Grains.GetValueOrDefault(grain);
        onDisk.TryAdd(grain, content == Zeroes ? Zeroes : content?.ToArray());
    }

    public bool TryFlush()
    {
        (HasFailedFlush, HasUnreportedError) = (HasFailedFlush || HasUnreportedError, false);
        onDisk.Clear();
        return !HasFailedFlush;
    }

    public void FailWriteback(Dice dice) => HasUnreportedError |= LoseUnflushed(dice);

    public void Remount(Dice dice)
    {
        LoseUnflushed(dice);
        HasUnreportedError = false;
    }

    /// <summary>Reverts about half of the unflushed grains. Returns true if it has reverted any.</summary>
    private bool LoseUnflushed(Dice dice)
    {
        List<long> lost = [.. onDisk.Keys.Where(_ => dice.Chance(0.5))];
        foreach (long grain in lost)
        {
            Grains.Remove(grain);
            if (onDisk[grain] is { } content)
            {
                Grains[grain] = content;
            }
        }

        onDisk.Clear();
        DataGrains = Grains.Values.Count(content => content != Zeroes);
        return lost.Count > 0;
    }
}
