using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;
using Colo.Simulation.World;

namespace Colo.Simulation.Mutants;

/// <summary>At least one bug for each invariant of checksums.</summary>
internal static class ChecksumBugs
{
    public class OfChecksums : Mutant
    {
        public OfChecksums() => FirstSeed = Profile.FirstChecksumSeed;

        public Func<IBlockDevice, Medium, IBlockDevice>? File { get; init; }

        public Func<IBlockDevice, AgentParts, IBlockDevice>? Guest { get; init; }

        public Func<IBlockDevice, AgentParts, IBlockDevice>? Target { get; init; }

        public Func<IReplicationLink, AgentParts, IReplicationLink>? Link { get; init; }

        public override IBlockDevice WrapChecksums(IBlockDevice file, Medium content) => File?.Invoke(file, content) ?? file;

        public override IBlockDevice WrapGuest(IBlockDevice replica, AgentParts parts) => Guest?.Invoke(replica, parts) ?? replica;

        public override IBlockDevice Wrap(ReplicationTarget target, AgentParts parts) => Target?.Invoke(target, parts) ?? target;

        public override IReplicationLink Wrap(IReplicationLink link, AgentParts parts) => Link?.Invoke(link, parts) ?? link;
    }

    /// <summary>A read that has found damage returns what the disk holds.</summary>
    public sealed class UncheckedReads(IBlockDevice inner, AgentParts parts) : WrappedDevice(inner)
    {
        public override async ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination)
        {
            BlockStatus status = await base.ReadAsync(offsetBytes, destination);
            if (status != BlockStatus.IoError || parts.Machine.Disk.Errors > 0)
            {
                return status;
            }

            parts.Machine.Medium?.Read(offsetBytes, destination.Span);
            return BlockStatus.Ok;
        }
    }

    /// <summary>The rest of a partly written block comes from the disk without a check.</summary>
    public sealed class UncheckedEdges(IBlockDevice inner, AgentParts parts) : WrappedDevice(inner)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            BlockRange blocks = new BlockRange(offsetBytes, source.Length).ExpandTo(Medium.BlockBytes, LengthBytes);
            if (parts.Machine.Medium is not { } disk || !disk.Damage.IsVisible((int)(blocks.Offset / Medium.BlockBytes)))
            {
                return base.WriteAsync(offsetBytes, source, flags);
            }

            byte[] whole = new byte[blocks.Length];
            disk.Read(blocks.Offset, whole);
            source.CopyTo(whole.AsMemory((int)(offsetBytes - blocks.Offset)));
            return base.WriteAsync(blocks.Offset, whole, flags);
        }
    }

    /// <summary>A write to a part of a damaged block starts no repair.</summary>
    public sealed class PartlyWrittenNotRepaired : OfChecksums
    {
        public override IBlockDevice WrapGuest(IBlockDevice replica, AgentParts parts)
        {
            parts.Machine.Agent?.Volume.Disk?.Checksums?.MayLoseChecksum = null;
            return replica;
        }
    }

    public sealed class HeaderNotDurable(IBlockDevice file) : WrappedDevice(file)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            base.WriteAsync(offsetBytes, source);
    }

    public sealed class ExtentsNotLogged(IBlockDevice file) : WrappedDevice(file)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            offsetBytes > 0
                ? base.WriteAsync(offsetBytes, source, flags)
                : base.WriteAsync(0, (ChecksumHeader.Parse(source.ToArray())! with { Uncovered = [] }).ToPage(), flags);
    }

    /// <param name="choose">Gets the stored entry and the new one.</param>
    public sealed class OtherEntries(IBlockDevice file, Medium content, Func<BlockSum, BlockSum, BlockSum> choose) : WrappedDevice(file)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            if (offsetBytes == 0)
            {
                return base.WriteAsync(offsetBytes, source, flags);
            }

            (byte[] page, int block) = (source.ToArray(), (int)(offsetBytes / Medium.BlockBytes));
            Span<BlockSum> entries = MemoryMarshal.Cast<byte, BlockSum>(page.AsSpan(0, ChecksumFormat.ContentBytes));
            for (int i = 0; i < entries.Length; i++)
            {
                entries[i] = choose(MemoryMarshal.Cast<byte, BlockSum>(content.Block(block))[i], entries[i]);
            }

            ChecksumFormat.Seal(page, block - 1);
            return base.WriteAsync(offsetBytes, page, flags);
        }
    }

    /// <summary>The primary cannot read from its peer, either in a resync or outside of one.</summary>
    public sealed class PeerNotRead(IReplicationLink link, AgentParts parts, bool inResync) : WrappedLink(link)
    {
        public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) =>
            parts.Machine.Agent?.Volume.Primary?.Replica.ResyncProgress is { State: ResyncState.Copying } == inResync
                ? new(BlockStatus.IoError)
                : base.ReadAsync(offsetBytes, destination);
    }

    /// <summary>A resync skips a block that it cannot read, or stops at it.</summary>
    public sealed class DamageNotCarried(IReplicationLink link, bool skips) : WrappedLink(link)
    {
        public override async ValueTask<IBlockDevice?> OpenDamageAsync(CancellationToken token) =>
            skips && await base.OpenDamageAsync(token) is { } damage ? new Ignored(damage) : null;

        private sealed class Ignored(IBlockDevice damage) : WrappedDevice(damage)
        {
            public override ValueTask<BlockStatus> WriteAsync(
                long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) => new(BlockStatus.Ok);
        }
    }
}
