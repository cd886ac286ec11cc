using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Agents;

namespace Colo.Simulation.Mutants;

/// <summary>Planted bugs in the lineage store.</summary>
internal static class Lineages
{
    /// <summary>Some marks never reach the file.</summary>
    public sealed class MarksLost(ILineageStore inner, AgentParts parts) : WrappedLineage(inner)
    {
        public override void WriteMap(long offsetBytes, ReadOnlySpan<byte> source)
        {
            if (!source.ContainsAnyExcept((byte)0) || !parts.World.MutantDice.Chance(0.1))
            {
                base.WriteMap(offsetBytes, source);
            }
        }
    }

    /// <summary>Stores a mark after its write has been released.</summary>
    public sealed class MarksLate(ILineageStore inner, AgentParts parts) : WrappedLineage(inner)
    {
        public override void WriteMap(long offsetBytes, ReadOnlySpan<byte> source)
        {
            if (!source.ContainsAnyExcept((byte)0))
            {
                base.WriteMap(offsetBytes, source);
                return;
            }

            byte[] words = source.ToArray();
            parts.Process.Engine.After(TimeSpan.FromMilliseconds(3), () => parts.Process.Do(() => Late(offsetBytes, words)));
        }

        private void Late(long offsetBytes, byte[] words)
        {
            try
            {
                base.WriteMap(offsetBytes, words);
            }
            catch (IOException)
            {
                // The caller has already returned.
            }
        }
    }

    /// <summary>Hot extents never reach the activity log's file.</summary>
    public sealed class NotLogged(ILineageStore inner) : WrappedLineage(inner)
    {
        public override ValueTask WriteActivityAsync(IReadOnlyList<int> extents) =>
            extents.Count == 0 ? base.WriteActivityAsync(extents) : ValueTask.CompletedTask;
    }

    /// <summary>A clearing removes its extents although the guest wrote to them during its flush.</summary>
    public sealed class ClearsRewritten(ILineageStore inner, AgentParts parts) : WrappedLineage(inner)
    {
        /// <summary>While the primary replicates, only such a clearing stores an unchanged log.</summary>
        public override ValueTask WriteActivityAsync(IReadOnlyList<int> extents) => base.WriteActivityAsync(
            parts.Machine is { Lineage: { } files, Agent.Volume.Primary.Replica.ServeState: ServeState.Replicating }
            && extents.SequenceEqual(files.Activity) ? [] : extents);
    }

    /// <summary>A miss stores only its first extent. Those that it adds ahead are hot in memory only.</summary>
    public sealed class WideningNotLogged(ILineageStore inner) : WrappedLineage(inner)
    {
        private IReadOnlyList<int> former = [];

        public override ValueTask WriteActivityAsync(IReadOnlyList<int> extents)
        {
            int[] stored = [.. extents.Except(extents.Except(former).Skip(1))];
            former = extents;
            return base.WriteActivityAsync(stored);
        }
    }

    /// <summary>Ignores the map's checksums.</summary>
    public sealed class TornMapTrusted(ILineageStore inner, AgentParts parts) : WrappedLineage(inner)
    {
        public override ValueTask ReadMapAsync(long offsetBytes, Memory<byte> destination)
        {
            parts.Machine.Lineage!.ReadUnchecked(offsetBytes, destination.Span);
            return ValueTask.CompletedTask;
        }
    }

    /// <summary>Makes a new term look old, so it starts no generation and no map.</summary>
    public sealed class TermUnchecked(ILineageStore inner) : WrappedLineage(inner)
    {
        private const long Above = long.MaxValue / 2;

        public override async ValueTask<LineageRecord> ReadAsync() =>
            (await base.ReadAsync()) is var record && record.Current.IsNone ? record : record with { Term = Above };
    }

    /// <summary>Does not store that a primary without a lineage has begun a resync.</summary>
    public sealed class UnannouncedResyncNotStored(ILineageStore inner) : WrappedLineage(inner)
    {
        public override async ValueTask<LineageRecord> ReadAsync() =>
            (await base.ReadAsync()) is var record && record.Current.IsNone ? record with { Target = default } : record;
    }

    /// <summary>Clears a bit when its grain is sent, before it is durable.</summary>
    public sealed class ClearsEarly(IReplicationLink inner, AgentParts parts, Func<ILineageStore?> store) : WrappedLink(inner)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
        {
            if (parts.Machine.Lineage is { Record.Base.IsNone: false } files && files.IsMarked(offsetBytes))
            {
                Clear(files, offsetBytes);
            }

            return base.WriteAsync(offsetBytes, source, flags);
        }

        private void Clear(World.LineageFiles files, long offsetBytes)
        {
            long grain = offsetBytes / World.LineageFiles.GrainBytes;
            byte[] bits = new byte[(files.GrainCount + 63) / 64 * 8];
            files.Read(0, bits);
            bits[grain / 8] &= (byte)~(1 << (int)(grain % 8));
            try
            {
                int unit = (int)(grain / 8 / ILineageStore.MapUnitBytes * ILineageStore.MapUnitBytes);
                store()?.WriteMap(unit, bits.AsSpan(unit, Math.Min(ILineageStore.MapUnitBytes, bits.Length - unit)));
            }
            catch (IOException)
            {
                // The disk is full, so the bit stays set.
            }
        }
    }
}

/// <summary>Falsifies the lineage that the secondary reports.</summary>
internal sealed class MisreadLineage(IReplicationLink inner, Func<LineageReport, LineageReport> misread) : WrappedLink(inner)
{
    private LineageReport? real;

    public override async ValueTask<LineageReport?> ReadLineageAsync(CancellationToken token) =>
        (real = await base.ReadLineageAsync(token)) is { } report ? misread(report) : null;

    /// <summary>Names the real report, because the secondary would reject any other.</summary>
    public override ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token) =>
        base.AnnounceAsync(announcement with { Reported = new(real!.Record.Life, real.Record.Writes) }, token);
}

/// <summary>An announcement does not name the report, so any copy accepts it.</summary>
internal sealed class AnnouncesToAnyCopy(IReplicationLink inner) : WrappedLink(inner)
{
    public override ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token) =>
        base.AnnounceAsync(announcement with { Reported = null }, token);
}

/// <summary>Confirms a sync point without sending it.</summary>
internal sealed class NoSyncPoints(IReplicationLink inner) : WrappedLink(inner)
{
    public override ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) => new(BlockStatus.Ok);
}

/// <summary>The secondary seems empty, so a resync skips every hole of the primary.</summary>
internal sealed class OnlyHoles(IReplicationLink inner) : WrappedLink(inner)
{
    public override ValueTask<BlockStatus> GetExtentsAsync(BlockRange range, IList<BlockExtent> extents, int maxExtents = int.MaxValue)
    {
        extents.Add(new(range, ExtentKind.Hole | ExtentKind.Zero));
        return new(BlockStatus.Ok);
    }
}
