using System.Buffers.Binary;

namespace Colo.Testing;

/// <summary>
/// Compares the references of a checkpoint buffer with its refcounts, as `qemu-img check` does, but without a process for each image. It
/// reads
/// images with extended L2 entries and 16-bit refcounts, without snapshots.
/// </summary>
public sealed class Qcow2References
{
    private readonly byte[] image;
    private readonly int clusterBytes;
    private readonly Dictionary<long, int> references = [];

    public Qcow2References(byte[] image)
    {
        this.image = image;
        clusterBytes = 1 << (int)(Word(16) & 31);
        long l1 = Word(40);
        long refcounts = Word(48);
        int l1Bytes = (int)(Word(32) & uint.MaxValue) * 8;
        Refer(0);
        Refer(refcounts);
        for (int at = 0; at < l1Bytes; at += clusterBytes)
        {
            Refer(l1 + at);
        }

        foreach (long table in Entries(l1, l1Bytes, 8, areCopied: true))
        {
            Refer(table);
            foreach (long data in Entries(table, clusterBytes, 16, areCopied: true))
            {
                Refer(data);
            }
        }

        long[] blocks = [.. Entries(refcounts, clusterBytes, 8, areCopied: false)];
        foreach (long block in blocks)
        {
            Refer(block);
        }

        CompareCounts(refcounts);
    }

    public int Leaks { get; private set; }

    public List<string> Corruptions { get; } = [];

    private void CompareCounts(long refcounts)
    {
        for (int i = 0; i < clusterBytes / 8; i++)
        {
            long block = Word(refcounts + (i * 8L));
            if (block != 0 && (long)i * clusterBytes / 2 * clusterBytes >= image.Length)
            {
                // The format allows it, but our writer never makes such a block, and never writes to images of others.
                Corruptions.Add($"block {i} counts clusters behind the end of the file");
            }

            for (int j = 0; j < clusterBytes / 2 && block != 0; j++)
            {
                int count = (int)((ulong)Word(block + (j * 2L)) >> 48);
                bool isUsed = references.Remove(((long)i * clusterBytes / 2) + j, out int uses);
                Leaks += count > uses ? 1 : 0;
                if (isUsed && (uses > 1 || count != 1))
                {
                    Corruptions.Add($"cluster {j} of block {i} has {uses} references and refcount {count}");
                }
            }
        }

        Corruptions.AddRange(references.Keys.Select(cluster => $"cluster {cluster} has no refcount"));
    }

    private void Refer(long offset) => references[offset / clusterBytes] = references.GetValueOrDefault(offset / clusterBytes) + 1;

    private IEnumerable<long> Entries(long table, int bytes, int entryBytes, bool areCopied)
    {
        for (int at = 0; at < bytes; at += entryBytes)
        {
            long entry = Word(table + at);
            if ((entry & long.MaxValue) != 0)
            {
                if (areCopied && entry > 0)
                {
                    Corruptions.Add($"the entry at {table + at} is not marked as the only reference");
                }

                yield return entry & 0x00ff_ffff_ffff_fe00;
            }
        }
    }

    /// <summary>Bytes past the end of the file are zero.</summary>
    private long Word(long offset)
    {
        Span<byte> word = stackalloc byte[8];
        word.Clear();
        if (offset >= 0 && offset < image.Length)
        {
            image.AsSpan((int)offset, (int)Math.Min(8, image.Length - offset)).CopyTo(word);
        }

        return BinaryPrimitives.ReadInt64BigEndian(word);
    }
}
