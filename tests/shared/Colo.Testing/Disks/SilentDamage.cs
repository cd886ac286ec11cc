using Colo.Contracts;
using Microsoft.Win32.SafeHandles;

namespace Colo.Testing.Disks;

public enum DamageKind
{
    FlippedBit,
    Zeroed,

    /// <summary>The block gets the content of another one.</summary>
    Misplaced,
}

/// <summary>Changes blocks of both copies behind their agents, but never the same block of both.</summary>
/// <param name="unitBlocks">No aligned run of so many blocks is damaged on both.</param>
public sealed class SilentDamage(string firstDisk, string secondDisk, int seed, int unitBlocks = 1)
{
    public const int BlockBytes = 4096;

    /// <summary>A part of the line that an agent logs if it finds damage.</summary>
    public const string Alarm = "do not match their checksums";

    private readonly Random random = new(seed);

    /// <summary>Which disk may be damaged. Neighbours are often on the same disk, and often not.</summary>
    private readonly bool[] isOfFirst = Owners(new FileInfo(firstDisk).Length / BlockBytes, unitBlocks, new(seed));

    /// <summary>Returns false if the block has that content already.</summary>
    public static bool Apply(string path, long offsetBytes, DamageKind kind = DamageKind.FlippedBit, Random? random = null)
    {
        random ??= new(1);
        using SafeFileHandle disk = File.OpenHandle(path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite);
        byte[] before = new byte[BlockBytes], after = new byte[BlockBytes];
        RandomAccess.Read(disk, before, offsetBytes);
        if (kind == DamageKind.FlippedBit)
        {
            before.CopyTo(after, 0);
            after[random.Next(BlockBytes)] ^= (byte)(1 << random.Next(8));
        }
        else if (kind == DamageKind.Misplaced)
        {
            RandomAccess.Read(disk, after, random.NextInt64(RandomAccess.GetLength(disk) / BlockBytes) * BlockBytes);
        }

        RandomAccess.Write(disk, after, offsetBytes);
        return !before.AsSpan().SequenceEqual(after);
    }

    /// <summary>Reads both copies through their checksums, and returns the report of that verify.</summary>
    public static async Task<VerifyReport> VerifyAsync(AgentUnderTest primary, string uid, BlockChoice? choice = null)
    {
        VolumeRef volume = new() { Uid = uid, Term = (await primary.StatusAsync(uid)).Term };
        string id = choice is { } kept ? VerifyId.New(kept) : Guid.NewGuid().ToString("N");

        // The operator begins a verify by itself when a copy has found damage.
        await Eventually.TrueAsync(async () => (await primary.StatusAsync(uid)).Verify?.State != VerifyState.Running, "no verify runs");
        await primary.Client.VerifyAsync(new VerifyRequest { Volume = volume, Id = id });
        VerifyReport report = new();
        await Eventually.TrueAsync(
            async () => (report = (await primary.StatusAsync(uid)).Verify).State != VerifyState.Running, "the verify ends");
        return report.Id == id ? report : throw new InvalidOperationException($"another verify has run: {report}");
    }

    /// <summary>Damages blocks that hold data. A concurrent write of the agent only undoes that, or becomes the damaged content.</summary>
    public void Scatter(int count)
    {
        byte[] content = new byte[BlockBytes];
        using SafeFileHandle disk = File.OpenHandle(firstDisk, FileMode.Open, FileAccess.Read, FileShare.ReadWrite);
        while (count > 0)
        {
            long block = random.Next(isOfFirst.Length);
            RandomAccess.Read(disk, content, block * BlockBytes);
            bool isDamaged = content.AsSpan().ContainsAnyExcept((byte)0)
                && Apply(isOfFirst[block] ? firstDisk : secondDisk, block * BlockBytes, (DamageKind)(count % 3), random);
            count -= isDamaged ? 1 : 0;
        }
    }

    /// <summary>Takes each block from the disk on which it is never damaged. No write may be in flight.</summary>
    public async Task<byte[]> ReadReferenceAsync()
    {
        byte[] reference = await File.ReadAllBytesAsync(firstDisk), second = await File.ReadAllBytesAsync(secondDisk);
        foreach (int block in Enumerable.Range(0, isOfFirst.Length).Where(block => isOfFirst[block]))
        {
            Array.Copy(second, block * BlockBytes, reference, block * BlockBytes, BlockBytes);
        }

        return reference;
    }

    private static bool[] Owners(long blocks, int unitBlocks, Random random) =>
        [.. random.GetItems([true, false], (int)blocks / unitBlocks).SelectMany(owner => Enumerable.Repeat(owner, unitBlocks))];
}
