using System.Buffers.Binary;
using System.Globalization;
using System.Security.Cryptography;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.Replication;

/// <summary>Both versions of a block that differed between the copies. This is a record of verify.saved, see README.md.</summary>
internal sealed class SavedBlock
{
    public const int BlockBytes = 4096;
    public const int RecordBytes = OtherAt + BlockBytes;

    private const int Version = 1;
    private const int VersionAt = 4, OffsetAt = 8, SnapshotAt = 16, NewestAt = 24, PrimaryAt = 32, OtherAt = PrimaryAt + BlockBytes;
    private const long NoSnapshot = -1;

    private readonly byte[] record;

    private SavedBlock(byte[] record) => this.record = record;

    public ReadOnlyMemory<byte> Record => record;

    public BlockRange Range => new(NumberAt(OffsetAt), BlockBytes);

    /// <summary>Null for a block of the disk.</summary>
    public string? SnapshotId => NumberAt(SnapshotAt) is not NoSnapshot and var number ? SnapshotIdentity.IdOf(number) : null;

    /// <summary>For a block of the disk: the time of the newest snapshot when it was saved. Later ones got the primary's version.</summary>
    public long NewestSnapshotTime => NumberAt(NewestAt);

    /// <summary>A snapshot's block stays different, and a verify finds it again, after a switchover with the versions swapped.</summary>
    public string Key
    {
        get
        {
            string[] digests = [DigestOf(BlockChoice.Primary), DigestOf(BlockChoice.Other)];
            return $"{SnapshotId} {Range} {string.Concat(SnapshotId is null ? digests : [.. digests.Order(StringComparer.Ordinal)])}";
        }
    }

    public static SavedBlock OfDisk(long offsetBytes, long newestSnapshotTime, ReadOnlySpan<byte> primary, ReadOnlySpan<byte> other) =>
        Create(offsetBytes, NoSnapshot, newestSnapshotTime, primary, other);

    public static SavedBlock OfSnapshot(long offsetBytes, string id, ReadOnlySpan<byte> primary, ReadOnlySpan<byte> other) =>
        Create(offsetBytes, long.Parse(id, NumberStyles.HexNumber, CultureInfo.InvariantCulture), 0, primary, other);

    /// <summary>Null if the record is damaged or incomplete.</summary>
    /// <exception cref="IOException">It has another version.</exception>
    public static SavedBlock? Parse(ReadOnlySpan<byte> record)
    {
        if (record.Length != RecordBytes || BinaryPrimitives.ReadUInt32LittleEndian(record) != Crc32C.Of(record[VersionAt..]))
        {
            return null;
        }

        if (BinaryPrimitives.ReadInt32LittleEndian(record[VersionAt..]) != Version)
        {
            throw new IOException("the saved blocks were written by a newer version");
        }

        SavedBlock block = new(record.ToArray());
        return block.NumberAt(OffsetAt) is >= 0 and < VolumeRules.MaxSizeBytes and var offset && offset % BlockBytes == 0 ? block : null;
    }

    /// <summary>Returns the offsets of the blocks that differ.</summary>
    public static IEnumerable<int> Differences(byte[] one, byte[] other) =>
        Enumerable.Range(0, one.Length / BlockBytes).Select(block => block * BlockBytes)
            .Where(at => !one.AsSpan(at, BlockBytes).SequenceEqual(other.AsSpan(at, BlockBytes)));

    public ReadOnlyMemory<byte> Content(BlockChoice choice) =>
        record.AsMemory(choice == BlockChoice.Primary ? PrimaryAt : OtherAt, BlockBytes);

    public bool Is(BlockChoice choice, ReadOnlySpan<byte> content) => content.SequenceEqual(Content(choice).Span);

    private static SavedBlock Create(long offsetBytes, long snapshot, long newest, ReadOnlySpan<byte> primary, ReadOnlySpan<byte> other)
    {
        byte[] record = new byte[RecordBytes];
        BinaryPrimitives.WriteInt32LittleEndian(record.AsSpan(VersionAt), Version);
        BinaryPrimitives.WriteInt64LittleEndian(record.AsSpan(OffsetAt), offsetBytes);
        BinaryPrimitives.WriteInt64LittleEndian(record.AsSpan(SnapshotAt), snapshot);
        BinaryPrimitives.WriteInt64LittleEndian(record.AsSpan(NewestAt), newest);
        primary[..BlockBytes].CopyTo(record.AsSpan(PrimaryAt));
        other[..BlockBytes].CopyTo(record.AsSpan(OtherAt));
        BinaryPrimitives.WriteUInt32LittleEndian(record, Crc32C.Of(record.AsSpan(VersionAt)));
        return new(record);
    }

    private long NumberAt(int at) => BinaryPrimitives.ReadInt64LittleEndian(record.AsSpan(at));

    private string DigestOf(BlockChoice choice) => Convert.ToBase64String(SHA256.HashData(Content(choice).Span));
}
