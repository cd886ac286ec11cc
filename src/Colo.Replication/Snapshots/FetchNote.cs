using System.Buffers.Binary;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Linux;
using Google.Protobuf;

namespace Colo.Replication;

/// <summary>Names the snapshot whose file an unfinished fetch has written. Any other unlisted file may hold wrong grains.</summary>
internal static class FetchNote
{
    public const string Id = "fetch";

    private const int FileBytes = 4096;

    /// <summary>A CRC-32C of the rest comes first, then the length of the snapshot's identity, and then that in protobuf.</summary>
    private const int LengthAt = 4, IdentityAt = 8;

    public static async Task WriteAsync(ILayerFiles files, SnapshotIdentity snapshot)
    {
        byte[] note = new byte[FileBytes], identity = snapshot.ToByteArray();
        identity.CopyTo(note, IdentityAt);
        BinaryPrimitives.WriteInt32LittleEndian(note.AsSpan(LengthAt), identity.Length);
        BinaryPrimitives.WriteUInt32LittleEndian(note, Crc32C.Of(note.AsSpan(LengthAt)));
        await using ILocalDisk file = await files.CreateAsync(Id, FileBytes);
        (await file.WriteAsync(0, note, RequestFlags.ForceUnitAccess)).Require("a write of the fetch's note");
    }

    /// <summary>Null if the note is missing or damaged. The fetch then starts again.</summary>
    public static async Task<SnapshotIdentity?> ReadAsync(ILayerFiles files)
    {
        byte[] note = new byte[FileBytes];
        try
        {
            await using ILocalDisk? file = await files.OpenAsync(Id, isReadOnly: true);
            return file is not null && await file.ReadAsync(0, note) == BlockStatus.Ok ? Parse(note) : null;
        }
        catch (IOException)
        {
            return null;
        }
    }

    private static SnapshotIdentity? Parse(ReadOnlySpan<byte> note) =>
        BinaryPrimitives.ReadUInt32LittleEndian(note) == Crc32C.Of(note[LengthAt..])
        && BinaryPrimitives.ReadInt32LittleEndian(note[LengthAt..]) is > 0 and <= FileBytes - IdentityAt and var length
        && SnapshotIdentity.Parser.ParseFrom(note.Slice(IdentityAt, length)) is { IsValid: true } snapshot
            ? snapshot
            : null;
}
