using System.Buffers.Binary;
using System.Numerics;
using Colo.Blocks;

namespace Colo.Qcow2;

/// <summary>
/// Writing of checkpoint buffers. Every change reaches the file in an order that leaves a consistent image if the process is killed:
/// refcount, data, L2 entry. A power cut may lose any of these writes. The agent discards the buffers then, so only a FUA write has a
/// barrier between the steps.
/// <para>A cluster keeps its offset until the buffer is emptied. So a grain that has data is written without a lock, and new clusters
/// always come from beyond the end of the file, where they read as zeroes.</para>
/// </summary>
public sealed partial class Qcow2Image
{
    private const int DefaultClusterBits = 17;

    /// <summary>Clusters are reserved in runs, so that one write of refcounts serves many of them. A kill leaks at most one run.</summary>
    private const int ReservedBytes = 4 * 1024 * 1024;
    private const int MaximumReservedClusters = 64;

    private static readonly byte[] Zeroes = new byte[64 * 1024];

    /// <summary>Guards all tables, in memory and in the file. Reading what is in memory needs no lock.</summary>
    private readonly Lock changes = new();

    /// <summary>The new entries of one change, at most one slice.</summary>
    private readonly L2Entry[] entries;
    private readonly byte[] entryBytes;
    private long allocatedBytes;

    /// <summary>Clusters from here to <see cref="reservedEnd"/>, the end of the file, have a refcount and no user.</summary>
    private long nextCluster;
    private long reservedEnd;

    private int TableClusters => 3 + (int)geometry.ClustersFor(header.L1Entries * 8L);

    /// <summary>Writes an empty checkpoint buffer into an empty file. The cost does not depend on the size of the disk.</summary>
    /// <param name="clusterBits">log2 of the cluster size, 14 to 21. A grain is a 32nd of a cluster: 4 KiB by default.</param>
    /// <exception cref="Qcow2Exception">The file cannot be written. It is disposed.</exception>
    public static Qcow2Image Create(IImageFile file, long lengthBytes, Qcow2Backing? backing = null, int clusterBits = DefaultClusterBits)
    {
        try
        {
            if (clusterBits is < Qcow2Header.MinimumClusterBitsExtendedL2 or > Qcow2Header.MaximumClusterBits)
            {
                throw new ArgumentException(
                    $"clusterBits is {clusterBits}. Only "
                    + $"{Qcow2Header.MinimumClusterBitsExtendedL2} to {Qcow2Header.MaximumClusterBits} are allowed");
            }

            Geometry geometry = new(clusterBits, extendedL2: true);
            if (lengthBytes < 0 || geometry.L1EntriesFor(lengthBytes) > Qcow2Header.MaximumL1Entries)
            {
                throw new ArgumentException(
                    $"lengthBytes is {lengthBytes}. Only 0 to {(long)Qcow2Header.MaximumL1Entries << (2 * clusterBits - 4)} are allowed");
            }

            int l1Entries = (int)geometry.L1EntriesFor(lengthBytes);
            Qcow2Header header = new(geometry, Version: 3, lengthBytes, l1Entries, Qcow2Header.L1OffsetOf(geometry), backing?.Path);
            byte[] headerBytes = header.ToBytes(backing?.Format);
            Qcow2Image image = new(file, header, new ulong[l1Entries], DefaultCacheBytes, allocatedBytes: 0);
            BlockStatus status = file.SetLength((long)image.TableClusters << clusterBits);
            status = status == BlockStatus.Ok ? image.WriteEmptyRefcounts(image.TableClusters) : status;

            // The header comes last. Until then the file is not an image.
            status = status == BlockStatus.Ok ? file.Write(0, headerBytes) : status;
            if (status != BlockStatus.Ok)
            {
                throw new Qcow2Exception(Qcow2Fault.Io, file.Path, 0, $"the image cannot be written: {status}");
            }

            image.ResetAllocation();
            return image;
        }
        catch
        {
            file.Dispose();
            throw;
        }
    }

    /// <summary>Enlarges a checkpoint buffer that is not open, and disposes the file. The new space is a hole.</summary>
    /// <returns>False if the L1 table would need another cluster. By default, one cluster maps 16 TiB.</returns>
    /// <exception cref="Qcow2Exception">The file is not a checkpoint buffer, or cannot be written.</exception>
    public static bool TryGrow(IImageFile file, long lengthBytes)
    {
        using (file)
        {
            Qcow2Header header = Qcow2Header.Read(file);
            if (header.WhyReadOnly is { } reason)
            {
                throw new Qcow2Exception(Qcow2Fault.NotWritable, file.Path, 0, $"the image is not a checkpoint buffer: {reason}");
            }

            if (lengthBytes <= header.DiskBytes)
            {
                return true;
            }

            long l1Entries = Math.Max(header.L1Entries, header.Geometry.L1EntriesFor(lengthBytes));
            if (header.Geometry.ClustersFor(l1Entries * 8) > header.Geometry.ClustersFor(header.L1Entries * 8L))
            {
                return false;
            }

            BlockStatus status = (header with { DiskBytes = lengthBytes, L1Entries = (int)l1Entries }).WriteSize(file);
            status = status == BlockStatus.Ok ? file.Flush() : status;
            return status == BlockStatus.Ok
                ? true
                : throw new Qcow2Exception(Qcow2Fault.Io, file.Path, 0, $"the header cannot be written: {status}");
        }
    }

    public ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus status = CheckWritable(offsetBytes, source.Length);
        return new(status == BlockStatus.Ok ? Finish(Write(offsetBytes, source.Span, flags), flags) : status);
    }

    /// <summary>Zeroes take no space in the buffer, except where it has data already: there zero bytes are written.</summary>
    public ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus status = CheckWritable(range.Offset, range.Length);
        if (status == BlockStatus.Ok && (flags & RequestFlags.FastOnly) != 0)
        {
            status = BlockStatus.NotSupported;
        }

        for (long at = range.Offset; at < range.End && status == BlockStatus.Ok; at = geometry.SliceEnd(at))
        {
            long end = Math.Min(range.End, geometry.SliceEnd(at));
            status = MarkZero(at, end);
            status = status == BlockStatus.Ok ? OverwriteData(at, end) : status;
        }

        return new(Finish(status, flags));
    }

    /// <summary>Does nothing: a buffer is emptied as a whole.</summary>
    public ValueTask<BlockStatus> DiscardAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        BlockStatus status = Check(range.Offset, range.Length, BlockStatus.InvalidArgument);
        return new(status == BlockStatus.Ok ? CheckWritable(range.Offset, range.Length) : status);
    }

    public ValueTask<BlockStatus> FlushAsync() =>
        new(isClosed ? BlockStatus.Shutdown : file.IsReadOnly ? BlockStatus.Ok : file.Flush());

    /// <summary>Takes constant time. After a kill during the call, the image is consistent and may still have some grains.</summary>
    public ValueTask<BlockStatus> MakeEmptyAsync()
    {
        BlockStatus status = CheckWritable(0, 0);
        if (status != BlockStatus.Ok)
        {
            return new(status);
        }

        lock (changes)
        {
            status = file.Write(header.L1Offset, new byte[header.L1Entries * sizeof(ulong)]);
            if (status != BlockStatus.Ok)
            {
                return new(status);
            }

            // The old clusters are unreferenced now. If a later step fails, they leak, and allocation continues after them.
            mapping.Clear();
            nextCluster = reservedEnd;
            status = WriteEmptyRefcounts(reservedEnd);
            status = status == BlockStatus.Ok ? file.SetLength((long)TableClusters << geometry.ClusterBits) : status;
            if (status == BlockStatus.Ok)
            {
                ResetAllocation();
            }

            return new(status);
        }
    }

    public ValueTask DisposeAsync()
    {
        lock (changes)
        {
            if (!isClosed && nextCluster < reservedEnd && !file.IsReadOnly
                && WriteRefcounts(nextCluster, (int)(reservedEnd - nextCluster), 0, out _) == BlockStatus.Ok)
            {
                // A failure only leaks the clusters.
                file.SetLength(nextCluster << geometry.ClusterBits);
            }

            isClosed = true;
            file.Dispose();
            return ValueTask.CompletedTask;
        }
    }

    private BlockStatus CheckWritable(long offset, long length)
    {
        BlockStatus status = Check(offset, length, BlockStatus.NoSpace);
        return status != BlockStatus.Shutdown && file.IsReadOnly ? BlockStatus.NotPermitted : status;
    }

    private BlockStatus Finish(BlockStatus status, RequestFlags flags) =>
        status == BlockStatus.Ok && (flags & RequestFlags.ForceUnitAccess) != 0 ? file.Flush() : status;

    private BlockStatus Write(long offset, ReadOnlySpan<byte> source, RequestFlags flags)
    {
        BlockStatus status = BlockStatus.Ok;
        while (source.Length > 0 && status == BlockStatus.Ok)
        {
            MappedRun run = mapping.Find(offset, source.Length);
            int length = (int)run.LengthBytes;
            status = run.Kind == RunKind.Data
                ? file.Write(run.FileOffset, source[..length])
                : WriteNew(offset, source, flags, out length);
            offset += length;
            source = source[length..];
        }

        return status;
    }

    /// <summary>
    /// Writes grains that have no data yet, in one allocated cluster or in consecutive new ones. The data is written under the lock, so
    /// that two writes to parts of one new grain do not lose each other's bytes.
    /// </summary>
    private BlockStatus WriteNew(long offset, ReadOnlySpan<byte> source, RequestFlags flags, out int length)
    {
        length = 0;
        lock (changes)
        {
            BlockStatus status = LoadForWriting(offset, out L2Slice slice);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            int index = geometry.EntryIndex(offset);
            long inCluster = geometry.OffsetInCluster(offset);
            int count = 1;
            long place = slice[index].FileOffset;
            if (place == 0)
            {
                int wanted = (int)Math.Min(geometry.ClustersFor(inCluster + source.Length), geometry.SliceEntries - index);
                while (count < wanted && slice[index + count].FileOffset == 0)
                {
                    count++;
                }

                status = Allocate(ref count, out place);
            }

            length = (int)Math.Min(source.Length, ((long)count << geometry.ClusterBits) - inCluster);
            status = status == BlockStatus.Ok ? FillEnds(slice, index, place, inCluster, inCluster + length) : status;
            status = status == BlockStatus.Ok ? file.Write(place + inCluster, source[..length]) : status;

            // A failover commit keeps its buffers after a failed flush. No entry may point to data that did not reach the disk.
            status = Finish(status, flags);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            long added = 0;
            for (int i = 0; i < count; i++)
            {
                long start = (long)i << geometry.ClusterBits;
                uint mask = geometry.GrainMask(Math.Max(inCluster - start, 0), Math.Min(inCluster + length - start, geometry.ClusterBytes));
                L2Entry old = slice[index + i];
                entries[i] = new(place + start, old.Data | mask, old.Zero & ~mask);
                added += (long)BitOperations.PopCount(mask & ~old.Data) << geometry.GrainBits;
            }

            status = Store(slice, index, count);
            Interlocked.Add(ref allocatedBytes, status == BlockStatus.Ok ? added : 0);
            return status;
        }
    }

    private BlockStatus FillEnds(L2Slice slice, int index, long place, long from, long to)
    {
        int grainMask = geometry.GrainBytes - 1;
        int head = (int)(from & grainMask);
        int tail = (int)(-to & grainMask);
        BlockStatus status = BlockStatus.Ok;
        if (head > 0 && !HasData(from))
        {
            status = file.Write(place + from - head, Zeroes.AsSpan(0, head));
        }

        return tail > 0 && status == BlockStatus.Ok && !HasData(to - 1) ? file.Write(place + to, Zeroes.AsSpan(0, tail)) : status;

        bool HasData(long at) =>
            (slice[index + (int)(at >> geometry.ClusterBits)].Data >> (int)(geometry.OffsetInCluster(at) >> geometry.GrainBits) & 1) != 0;
    }

    /// <summary>Marks the grains without data as zero. A partly covered one is marked whole, because it has no other content.</summary>
    private BlockStatus MarkZero(long from, long to)
    {
        lock (changes)
        {
            BlockStatus status = LoadForWriting(from, out L2Slice slice);
            if (status != BlockStatus.Ok)
            {
                return status;
            }

            int index = geometry.EntryIndex(from);
            int count = 0;
            bool isChanged = false;
            while (from < to)
            {
                long inCluster = geometry.OffsetInCluster(from);
                long length = Math.Min(to - from, geometry.ClusterBytes - inCluster);
                L2Entry old = slice[index + count];
                L2Entry changed = old with { Zero = old.Zero | (geometry.GrainMask(inCluster, inCluster + length) & ~old.Data) };
                isChanged |= changed != old;
                entries[count++] = changed;
                from += length;
            }

            return isChanged ? Store(slice, index, count) : BlockStatus.Ok;
        }
    }

    private BlockStatus OverwriteData(long from, long to)
    {
        BlockStatus status = BlockStatus.Ok;
        while (from < to && status == BlockStatus.Ok)
        {
            MappedRun run = mapping.Find(from, to - from);
            int length = (int)Math.Min(run.LengthBytes, Zeroes.Length);
            status = run.Kind switch
            {
                RunKind.Data => file.Write(run.FileOffset, Zeroes.AsSpan(0, length)),
                RunKind.NotLoaded => Load(from),
                _ => BlockStatus.Ok,
            };
            from += run.Kind == RunKind.Data ? length : run.LengthBytes;
        }

        return status;
    }

    private BlockStatus LoadForWriting(long offset, out L2Slice slice)
    {
        if (mapping.TableOffset(offset) == 0)
        {
            int count = 1;
            BlockStatus status = Allocate(ref count, out long table);
            status = status == BlockStatus.Ok
                ? WriteWord(header.L1Offset + (geometry.L1Index(offset) * 8L), (ulong)table | L2Entry.Copied)
                : status;
            if (status != BlockStatus.Ok)
            {
                slice = null!;
                return status;
            }

            mapping.SetTable(offset, table);
            Interlocked.Add(ref allocatedBytes, geometry.ClusterBytes);
        }

        return mapping.Load(offset, out slice);
    }

    private BlockStatus Store(L2Slice slice, int index, int count)
    {
        for (int i = 0; i < count; i++)
        {
            ulong copied = entries[i].FileOffset == 0 ? 0 : L2Entry.Copied;
            BinaryPrimitives.WriteUInt64BigEndian(entryBytes.AsSpan(i * 16), (ulong)entries[i].FileOffset | copied);
            BinaryPrimitives.WriteUInt32BigEndian(entryBytes.AsSpan((i * 16) + 8), entries[i].Zero);
            BinaryPrimitives.WriteUInt32BigEndian(entryBytes.AsSpan((i * 16) + 12), entries[i].Data);
        }

        BlockStatus status = file.Write(mapping.EntryOffset(slice, index), entryBytes.AsSpan(0, count * 16));
        for (int i = 0; i < count && status == BlockStatus.Ok; i++)
        {
            slice.Set(index + i, entries[i]);
        }

        return status;
    }

    /// <summary>Allocates 1 to <paramref name="count"/> consecutive clusters. They leak if the caller does not use them.</summary>
    private BlockStatus Allocate(ref int count, out long offset)
    {
        offset = 0;
        while (nextCluster == reservedEnd)
        {
            BlockStatus status = Reserve();
            if (status != BlockStatus.Ok)
            {
                return status;
            }
        }

        count = (int)Math.Min(count, reservedEnd - nextCluster);
        offset = nextCluster << geometry.ClusterBits;
        nextCluster += count;
        return BlockStatus.Ok;
    }

    private BlockStatus Reserve()
    {
        long refcountsPerBlock = geometry.ClusterBytes / 2;
        long first = reservedEnd;
        int count = (int)Math.Min(
            Math.Min(ReservedBytes >> geometry.ClusterBits, MaximumReservedClusters), refcountsPerBlock - (first % refcountsPerBlock));
        if (first / refcountsPerBlock >= geometry.ClusterBytes / 8)
        {
            // The refcount table is full: 128 TiB at the default cluster size.
            return BlockStatus.NoSpace;
        }

        BlockStatus status = file.SetLength((first + count) << geometry.ClusterBits);
        bool tookFirst = false;
        status = status == BlockStatus.Ok ? WriteRefcounts(first, count, 1, out tookFirst) : status;
        if (status == BlockStatus.Ok)
        {
            (nextCluster, reservedEnd) = (tookFirst ? first + 1 : first, first + count);
        }

        return status;
    }

    /// <summary>If the refcount block of these clusters does not exist, the first of them becomes that block.</summary>
    private BlockStatus WriteRefcounts(long first, int count, ushort value, out bool tookFirst)
    {
        long refcountsPerBlock = geometry.ClusterBytes / 2;
        long tableEntry = geometry.ClusterBytes + (first / refcountsPerBlock * 8);
        Span<byte> bytes = stackalloc byte[Math.Max(8, count * 2)];
        BlockStatus status = file.Read(tableEntry, bytes[..8]);
        long block = BinaryPrimitives.ReadInt64BigEndian(bytes);
        tookFirst = block == 0;
        block = tookFirst ? first << geometry.ClusterBits : block;
        for (int i = 0; i < count; i++)
        {
            BinaryPrimitives.WriteUInt16BigEndian(bytes[(i * 2)..], value);
        }

        status = status == BlockStatus.Ok ? file.Write(block + (first % refcountsPerBlock * 2), bytes[..(count * 2)]) : status;
        return tookFirst && status == BlockStatus.Ok ? WriteWord(tableEntry, (ulong)block) : status;
    }

    private BlockStatus WriteEmptyRefcounts(long oldClusters)
    {
        long refcountsPerBlock = geometry.ClusterBytes / 2;
        byte[] table = new byte[((oldClusters / refcountsPerBlock) + 1) * 8];
        BinaryPrimitives.WriteInt64BigEndian(table, 2L << geometry.ClusterBits);
        byte[] counts = new byte[Math.Min(oldClusters, refcountsPerBlock) * 2];
        for (int i = 0; i < TableClusters; i++)
        {
            counts[(i * 2) + 1] = 1;
        }

        BlockStatus status = file.Write(geometry.ClusterBytes, table);
        return status == BlockStatus.Ok ? file.Write(2L << geometry.ClusterBits, counts) : status;
    }

    private void ResetAllocation()
    {
        nextCluster = reservedEnd = TableClusters;
        Interlocked.Exchange(ref allocatedBytes, (long)TableClusters << geometry.ClusterBits);
    }

    private BlockStatus WriteWord(long offset, ulong value)
    {
        Span<byte> bytes = stackalloc byte[8];
        BinaryPrimitives.WriteUInt64BigEndian(bytes, value);
        return file.Write(offset, bytes);
    }
}
