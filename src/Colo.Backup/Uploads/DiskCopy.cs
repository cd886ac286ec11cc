using System.Collections;
using Colo.Backup.Restic;
using Colo.Backup.Sources;

namespace Colo.Backup.Uploads;

/// <summary>Fills in the missing blobs of a disk. They are packed in the disk's order, so that a restore reads long ranges.</summary>
internal sealed class DiskCopy(SnapshotSource source, DiskContent content, PackWriter packs, CipherKey key) : IDisposable
{
    private const int ParallelBlobs = 12;

    private readonly BlobSlot[] slots = [.. Enumerable.Range(0, ParallelBlobs).Select(_ => new BlobSlot(source, content, key))];
    private readonly Queue<(Task Read, BlobSlot Slot)> reads = [];

    public async Task RunAsync(UploadProgress progress, CancellationToken token)
    {
        BitArray data = await ReadPlan.FindDataAsync(content, source, token);
        IEnumerable<int> positions = Enumerable.Range(0, data.Length).Where(position => data[position]);
        progress.Begin(positions.Sum(position => (long)content.Layout.LengthAt(position)));
        using CancellationTokenSource reading = CancellationTokenSource.CreateLinkedTokenSource(token);
        try
        {
            foreach (int position in positions)
            {
                BlobSlot slot = reads.Count < slots.Length ? slots[reads.Count] : await PackNextAsync(progress, token);
                reads.Enqueue((slot.ReadAsync(position, reading.Token), slot));
            }

            while (reads.Count > 0)
            {
                await PackNextAsync(progress, token);
            }
        }
        finally
        {
            await reading.CancelAsync();
            await Task.WhenAll(reads.Select(read => read.Read)).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        }

        await FillHolesAsync(token);
    }

    public void Dispose() => Array.ForEach(slots, slot => slot.Dispose());

    private async ValueTask<BlobSlot> PackNextAsync(UploadProgress progress, CancellationToken token)
    {
        (Task read, BlobSlot slot) = reads.Dequeue();
        await read;
        await PackAsync(slot, token);
        progress.AddDone(content.Layout.LengthAt(slot.Position));
        return slot;
    }

    private async ValueTask PackAsync(BlobSlot slot, CancellationToken token)
    {
        int number = content.Index.Find(slot.Id);
        if (number == BlobIndex.Missing)
        {
            number = content.Index.Reserve(slot.Id);
            await packs.AddAsync(slot.Id, content.Layout.LengthAt(slot.Position), slot.Message, token);
        }

        content.Blobs[slot.Position] = number;
    }

    private async Task FillHolesAsync(CancellationToken token)
    {
        Dictionary<int, int> byLength = [];
        foreach (int hole in content.MissingPositions())
        {
            int length = content.Layout.LengthAt(hole);
            if (!byLength.TryGetValue(length, out content.Blobs[hole]))
            {
                slots[0].SetZeroes(hole);
                await PackAsync(slots[0], token);
                byLength[length] = content.Blobs[hole];
            }
        }
    }
}
