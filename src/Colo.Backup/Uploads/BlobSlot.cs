using Colo.Backup.Restic;
using Colo.Backup.Sources;
using Colo.Blocks;

namespace Colo.Backup.Uploads;

/// <summary>Reads, hashes, compresses and encrypts one blob at a time. Several slots work in parallel.</summary>
internal sealed class BlobSlot(SnapshotSource source, DiskContent content, CipherKey key) : IDisposable
{
    private readonly byte[] plain = GC.AllocateUninitializedArray<byte>(BlobLayout.BlockBytes);
    private readonly byte[] message = GC.AllocateUninitializedArray<byte>(Zstd.MaxLengthFor(BlobLayout.BlockBytes) + CipherKey.Overhead);
    private readonly Zstd zstd = new();

    public int Position { get; private set; }

    public BlobId Id { get; private set; }

    /// <summary>The blob as it is stored. Empty if the repository has it.</summary>
    public ReadOnlyMemory<byte> Message { get; private set; }

    public async Task ReadAsync(int position, CancellationToken token)
    {
        BlockRange range = content.Layout.RangeAt(position);
        await source.ReadAsync(range.Offset, plain.AsMemory(0, (int)range.Length), token);
        Prepare(position);
    }

    public void SetZeroes(int position)
    {
        Array.Clear(plain);
        Prepare(position);
    }

    public void Dispose() => zstd.Dispose();

    private void Prepare(int position)
    {
        ReadOnlySpan<byte> text = plain.AsSpan(0, content.Layout.LengthAt(position));
        (Position, Message) = (position, default);
        Id = text.Length == BlobLayout.BlockBytes && text.IsAllZero() ? DiskContent.Zeroes : BlobId.Of(text);
        if (content.Index.Find(Id) == BlobIndex.Missing)
        {
            int length = zstd.Compress(text, CipherKey.TextOf(message)) + CipherKey.Overhead;
            key.Seal(message.AsSpan(0, length));
            Message = message.AsMemory(0, length);
        }
    }
}
