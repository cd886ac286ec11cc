using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

// A replica grows to the size in the record while it is closed. A primary attaches only a secondary of its own size, so no write to the
// new space is acknowledged before both copies have that space, or the secondary is recorded as Stale.
public sealed partial class Replica
{
    private long WantedBytes(VolumeRecord? record) => Math.Max(SizeBytes, record?.MinSizeBytes ?? 0);

    /// <summary>The replica must be closed. The next open grows its files.</summary>
    private Task StoreSizeAsync(long sizeBytes) => metadata.UpdateAsync(s => sizeBytes <= s.Spec.SizeBytes ? s : s with
    {
        Spec = s.Spec with { SizeBytes = sizeBytes },
        GrowsFromBytes = s.GrowsFromBytes > 0 ? s.GrowsFromBytes : s.Spec.SizeBytes,
    });

    private async Task GrowFilesAsync()
    {
        if (metadata.Current is { GrowsFromBytes: > 0 } known)
        {
            // A clean disk whose modification time changes is rejected.
            Invariant.Assert(!known.Clean, "the state is unclean before the files grow");
            await files.GrowAsync(known.GrowsFromBytes, known.Spec.SizeBytes);
            await metadata.UpdateAsync(s => s with { GrowsFromBytes = 0 });
            log.Grown(uid, known.GrowsFromBytes, known.Spec.SizeBytes);
        }
    }

    /// <summary>A guest may have seen the new size on the former primary, even if this copy missed the growth.</summary>
    private async Task GrowForPromotionAsync(VolumeRecord? record)
    {
        if (WantedBytes(record) > SizeBytes)
        {
            await CloseLockedAsync("it grows", TimeSpan.Zero);
            await OpenOrFaultAsync("to be promoted", () => StoreSizeAsync(WantedBytes(record)));
        }
    }
}
