using Colo.Backup.Restic;
using Colo.Blocks;

namespace Colo.Backup.Uploads;

/// <summary>Reads, hashes, compresses and encrypts one blob at a time. Several slots work in parallel.</summary>
internal sealed class BlobSlot(SnapshotSource source, DiskContent content, CipherKey key) : IDisposable
{
    private readonly byte[] plain = GC.AllocateUninitializedArray<byte>(DiskContent.BlobBytes);
    private readonly byte[] message = GC.AllocateUninitializedArray<byte>(Zstd.MaxLengthFor(DiskContent.BlobBytes) + CipherKey.Overhead);
    private readonly Zstd zstd = new();

    public int Position { get; private set; }

    public BlobId Id { get; private set; }

    /// <summary>The blob as it is stored. Empty if the repository has it.</summary>
    public ReadOnlyMemory<byte> Message { get; private set; }

    public async Task ReadAsync(int position, CancellationToken token)
    {
        await source.ReadAsync((long)position * DiskContent.BlobBytes, plain.AsMemory(0, content.LengthAt(position)), token);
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
        ReadOnlySpan<byte> text = plain.AsSpan(0, content.LengthAt(position));
        (Position, Message) = (position, default);
        Id = text.Length == DiskContent.BlobBytes && text.IsAllZero() ? DiskContent.Zeroes : BlobId.Of(text);
        if (content.Index.Find(Id) == BlobIndex.Missing)
        {
            int length = zstd.Compress(text, CipherKey.TextOf(message)) + CipherKey.Overhead;
            key.Seal(message.AsSpan(0, length));
            Message = message.AsMemory(0, length);
        }
    }
}
