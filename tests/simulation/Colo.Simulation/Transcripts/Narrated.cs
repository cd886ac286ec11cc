using System.Runtime.InteropServices;
using Colo.Blocks;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Mutants;
using Colo.Simulation.World;

namespace Colo.Simulation.Transcripts;

internal sealed class NarratedDisk(IBlockDevice inner, Narrator narrator, string node) : WrappedDevice(inner)
{
    public override ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        SayAsync(Narrator.Describe(offsetBytes, source.Span), flags, base.WriteAsync(offsetBytes, source, flags));

    public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        SayAsync($"{Narrator.Blocks(range.Offset, range.Length)} = zeroes", flags, base.WriteZeroesAsync(range, flags));

    public override ValueTask<BlockStatus> FlushAsync() => SayAsync("flushed", RequestFlags.None, base.FlushAsync());

    private async ValueTask<BlockStatus> SayAsync(string what, RequestFlags flags, ValueTask<BlockStatus> request)
    {
        BlockStatus status = await request;
        narrator.Say(node, $"disk: {what}{(flags.HasFlag(RequestFlags.ForceUnitAccess) ? ", flushed" : "")}");
        return status;
    }
}

/// <summary>Finds the guest's blocks in a layer by their content, which names their sector. The layer's tables have no words.</summary>
internal sealed class NarratedLayer(IBlockDevice inner, Narrator narrator, string node) : WrappedDevice(inner)
{
    public override ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        foreach (byte[] block in source.ToArray().Chunk(Medium.BlockBytes).Where(block => block.Length == Medium.BlockBytes))
        {
            int sector = MemoryMarshal.Cast<byte, int>(block)[1];
            if (Content.ValuesOf(block, sector).All(value => value > 0))
            {
                narrator.Say(node, $"layer: keeps the old {Narrator.Describe((long)sector * Medium.SectorBytes, block)}");
            }
        }

        return base.WriteAsync(offsetBytes, source, flags);
    }

    public override async ValueTask<BlockStatus> FlushAsync()
    {
        BlockStatus status = await base.FlushAsync();
        narrator.Say(node, "layer: flushed");
        return status;
    }
}

internal sealed class NarratedBuffer(IOverlayDevice inner, Narrator narrator, string node) : WrappedOverlay(inner)
{
    public override ValueTask<BlockStatus> WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None)
    {
        narrator.Say(node, $"buffer: keeps the old {Narrator.Describe(offsetBytes, source.Span)}");
        return base.WriteAsync(offsetBytes, source, flags);
    }

    public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None)
    {
        narrator.Say(node, $"buffer: keeps the old {Narrator.Blocks(range.Offset, range.Length)} = zeroes");
        return base.WriteZeroesAsync(range, flags);
    }
}

internal sealed class NarratedLineage(ILineageStore inner, Narrator narrator, Machine machine) : WrappedLineage(inner)
{
    private LineageFiles Files => machine.Lineage!;

    public override async ValueTask WriteAsync(LineageRecord record)
    {
        LineageRecord former = Files.Record;
        await base.WriteAsync(record);
        narrator.Say(machine.Node, StoredChanges.Of(former, record, narrator));
    }

    public override async ValueTask WriteActivityAsync(IReadOnlyList<int> extents)
    {
        IReadOnlyList<int> former = Files.Activity;
        await base.WriteActivityAsync(extents);
        Say("activity log: extent", extents.Except(former), "is hot");
        Say("activity log: extent", former.Except(extents), "is no longer hot");
    }

    public override void WriteMap(long offsetBytes, ReadOnlySpan<byte> source)
    {
        int[] former = Marked();
        base.WriteMap(offsetBytes, source);
        Say("dirty map: block", Marked().Except(former), "is dirty");

        // A new map counts as completely dirty until its first write.
        Say("dirty map: block", former.Length == Files.GrainCount ? [] : former.Except(Marked()), "is clean");
    }

    private int[] Marked() =>
        [.. Enumerable.Range(0, (int)Files.GrainCount).Where(grain => Files.IsMarked(grain * LineageFiles.GrainBytes))];

    private void Say(string subject, IEnumerable<int> numbers, string change)
    {
        foreach (int number in numbers)
        {
            narrator.Say(machine.Node, $"{subject} {number} {change}");
        }
    }
}

internal sealed class NarratedLink(IReplicationLink inner, Narrator narrator, Machine machine) : WrappedLink(inner)
{
    public override ValueTask<BlockStatus> ReadAsync(long offsetBytes, Memory<byte> destination) => Say(
        narrator.World!.Verifies.IsRunning(machine) ? "read blocks for the verify"
        : $"read {Narrator.Blocks(offsetBytes, destination.Length)}",
        () => base.ReadAsync(offsetBytes, destination));

    public override ValueTask<BlockStatus> WriteAsync(
        long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
        Say($"write {Narrator.Describe(offsetBytes, source.Span)}", () => base.WriteAsync(offsetBytes, source, flags));

    public override ValueTask<BlockStatus> WriteZeroesAsync(BlockRange range, RequestFlags flags = RequestFlags.None) =>
        Say($"write {Narrator.Blocks(range.Offset, range.Length)} = zeroes", () => base.WriteZeroesAsync(range, flags));

    public override ValueTask<BlockStatus> FlushAsync() => Say("flush", base.FlushAsync);

    public override ValueTask<BlockStatus> SendIntentAsync(BlockRange range) =>
        range.Length == 0 ? base.SendIntentAsync(range)
        : Say($"intent: {Narrator.Blocks(range.Offset, range.Length)} will change", () => base.SendIntentAsync(range));

    public override ValueTask<BlockStatus> StoreSyncPointAsync(long number, bool settles) =>
        Say("store a sync point", () => base.StoreSyncPointAsync(number, settles));

    public override ValueTask<BlockStatus> SwitchLayerAsync(long number) =>
        Say("switch to the new layer", () => base.SwitchLayerAsync(number));

    public override ValueTask<BlockStatus> CheckpointAsync(long epoch) => Say("checkpoint", () => base.CheckpointAsync(epoch));

    public override ValueTask AnnounceAsync(LineageAnnouncement announcement, CancellationToken token) => Say(
        announcement.IsEqual ? $"we are equal, and call that {narrator.NameOf(announcement.To)}"
        : $"a resync takes you from {narrator.NameOf(announcement.From)} to {narrator.NameOf(announcement.To)}",
        () => base.AnnounceAsync(announcement, token));

    public override ValueTask<IBlockDevice?> OpenDigestsAsync(CancellationToken token) =>
        Say("compare digests", () => base.OpenDigestsAsync(token));

    public override ValueTask<IBlockDevice?> OpenChecksumsAsync(CancellationToken token) =>
        Say("compare checksums", () => base.OpenChecksumsAsync(token));

    public override async ValueTask<IBlockDevice?> OpenRepairsAsync(CancellationToken token) =>
        await base.OpenRepairsAsync(token) is { } repairs ? new Repairs(repairs, this) : null;

    private T Say<T>(string message, Func<T> send)
    {
        narrator.Say($"{machine.Node} > {PeerNode}", message);
        return send();
    }

    private sealed class Repairs(IBlockDevice inner, NarratedLink link) : WrappedDevice(inner)
    {
        public override ValueTask<BlockStatus> WriteAsync(
            long offsetBytes, ReadOnlyMemory<byte> source, RequestFlags flags = RequestFlags.None) =>
            link.Say($"repair {Narrator.Describe(offsetBytes, source.Span)}", () => base.WriteAsync(offsetBytes, source, flags));
    }
}
