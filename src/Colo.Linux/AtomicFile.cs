using System.Buffers.Binary;
using System.Text;
using Colo.Blocks;
using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>A small state file that is replaced atomically. A completed write survives a power cut.</summary>
/// <remarks>
/// <para>Without slots, each write syncs a temporary file and renames it. With slots, writes alternate between two preallocated slots and
/// the newest valid one counts. That also works on a full disk. A file with a bad block is replaced by a rename.</para>
/// <para>The header has 36 bytes, little-endian: magic "COLOATOM", format version (32 bits), kind, sequence, content length, and a
/// CRC-32C of header and content. A damaged or unreadable file throws <see cref="StateFileException"/> and is never
/// treated as missing.</para>
/// <para>The sequence increases with every write. A sequence below the known one reveals a restored backup (RolledBack).</para>
/// <para>Only the holder of the replica's lock may write. Calls on one object are serialised and block for up to two syncs.</para>
/// </remarks>
public sealed class AtomicFile
{
    /// <summary>Limits the allocation for a corrupt or malicious file.</summary>
    public const int MaxContentBytes = 16 << 20;

    private const ulong Magic = 0x4d4f54414f4c4f43;
    private const int FormatVersion = 1;
    private const int SequenceAt = 20;
    private const int LengthAt = 28;
    private const int ChecksumAt = 32;
    private const int HeaderBytes = 36;

    private readonly Lock gate = new();
    private readonly ulong kind;
    private readonly int slotBytes;
    private long highestSeen;

    /// <summary>
    /// True if the newest slot and the file's name are known to be on disk. After a restart or a failed sync, they may be only cached.
    /// </summary>
    private bool isDurable;

    /// <param name="path">The directory must exist.</param>
    /// <param name="kind">A tag of at most 8 ASCII characters. A file with another tag is rejected.</param>
    /// <param name="slotBytes">Size of a slot, or 0 for no slots. Reads accept both layouts. The next write converts the file.</param>
    public AtomicFile(string path, string kind, int slotBytes = 0)
    {
        this.slotBytes = slotBytes;
        Path = System.IO.Path.GetFullPath(path);
        byte[] ascii = Encoding.ASCII.GetBytes(kind);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(ascii.Length, sizeof(ulong), nameof(kind));
        Span<byte> padded = stackalloc byte[sizeof(ulong)];
        ascii.CopyTo(padded);
        this.kind = BinaryPrimitives.ReadUInt64LittleEndian(padded);
    }

    public string Path { get; }

    public bool Exists => ReadBytes() is not null;

    /// <param name="syncName">If false, the directory is not synced, so a power cut may restore the previous content.</param>
    /// <exception cref="StateFileException">The write failed, and the file has the old or the new content. Or the file is unreadable and
    /// was left unchanged, because this object has never read or written it.</exception>
    public long Write(ReadOnlySpan<byte> content, bool syncName = true)
    {
        ArgumentOutOfRangeException.ThrowIfGreaterThan(content.Length, MaxContentBytes, nameof(content));
        lock (gate)
        {
            long? stored = StoredSequence();
            long sequence = Math.Max(highestSeen, stored ?? 0) + 1;
            Replace(Compose(content, sequence), syncName, mayUseSlot: stored is not null);
            return sequence;
        }
    }

    /// <summary>Removes the file durably, even if it is unreadable. Succeeds if it does not exist.</summary>
    public void Delete()
    {
        lock (gate)
        {
            highestSeen = 0;
            try
            {
                WholeFile.Delete(Path);
            }
            catch (DirectoryNotFoundException)
            {
                return;
            }
            catch (Exception e) when (e is IOException or UnauthorizedAccessException)
            {
                throw new StateFileException(StateFileError.Io, Path, $"cannot be removed: {e.Message}", e);
            }

            SyncDirectory("is removed");
        }
    }

    /// <summary>Returns null if the file does not exist.</summary>
    /// <param name="minimumSequence">The highest sequence that is known to have been written.</param>
    /// <exception cref="StateFileException">The file is torn, of another kind, of a newer version, or rolled back.</exception>
    public AtomicFileContent? Read(long minimumSequence = 0)
    {
        lock (gate)
        {
            long known = Math.Max(minimumSequence, highestSeen);
            if (ReadLocked(known) is { } content)
            {
                highestSeen = content.Sequence;
                return content;
            }

            return known == 0
                ? null
                : throw new StateFileException(StateFileError.RolledBack, Path, $"is missing, although sequence {known} was written");
        }
    }

    /// <summary>Null only if the kernel says that there is no such file.</summary>
    private AtomicFileContent? ReadLocked(long minimumSequence)
    {
        if (ReadBytes() is not { } all)
        {
            return null;
        }

        byte[] file = NewestIn(all).Image;
        if (file.Length < HeaderBytes || BinaryPrimitives.ReadUInt64LittleEndian(file) != Magic)
        {
            throw new StateFileException(StateFileError.Torn, Path, $"has no valid state file header ({file.Length} bytes)");
        }

        // Check the version first, because a newer format may store the checksum elsewhere.
        int version = BinaryPrimitives.ReadInt32LittleEndian(file.AsSpan(8));
        if (version != FormatVersion)
        {
            throw new StateFileException(
                StateFileError.UnknownVersion, Path, $"has format version {version}, but only {FormatVersion} is supported");
        }

        int length = BinaryPrimitives.ReadInt32LittleEndian(file.AsSpan(LengthAt));
        if (length != file.Length - HeaderBytes || Checksum(file) != BinaryPrimitives.ReadUInt32LittleEndian(file.AsSpan(ChecksumAt)))
        {
            throw new StateFileException(StateFileError.Torn, Path, "its length or checksum is wrong");
        }

        if (BinaryPrimitives.ReadUInt64LittleEndian(file.AsSpan(12)) != kind)
        {
            throw new StateFileException(StateFileError.WrongKind, Path, "holds state of another kind");
        }

        long sequence = BinaryPrimitives.ReadInt64LittleEndian(file.AsSpan(SequenceAt));
        return sequence >= minimumSequence
            ? new AtomicFileContent(sequence, file.AsMemory(HeaderBytes))
            : throw new StateFileException(
                StateFileError.RolledBack, Path,
                $"has sequence {sequence} instead of at least {minimumSequence}: an old copy was restored");
    }

    /// <summary>Null if the file is damaged or unreadable, but this object knows its content. Replacing it destroys nothing.</summary>
    private long? StoredSequence()
    {
        try
        {
            return ReadLocked(0)?.Sequence ?? 0;
        }
        catch (StateFileException) when (highestSeen > 0)
        {
            return null;
        }
    }

    private byte[]? ReadBytes()
    {
        try
        {
            // No sharing restriction: .NET would take an advisory lock for one.
            using FileStream file = new(Path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete, bufferSize: 0);
            if (file.Length > HeaderBytes + MaxContentBytes)
            {
                throw new StateFileException(StateFileError.Torn, Path, $"is {file.Length} bytes long");
            }

            byte[] content = new byte[file.Length];
            file.ReadExactly(content);
            return content;
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }
        catch (Exception e) when (e is (IOException or UnauthorizedAccessException) and not StateFileException)
        {
            throw new StateFileException(StateFileError.Io, Path, $"cannot be read: {e.Message}", e);
        }
    }

    private byte[] Compose(ReadOnlySpan<byte> content, long sequence)
    {
        byte[] file = new byte[HeaderBytes + content.Length];
        BinaryPrimitives.WriteUInt64LittleEndian(file, Magic);
        BinaryPrimitives.WriteInt32LittleEndian(file.AsSpan(8), FormatVersion);
        BinaryPrimitives.WriteUInt64LittleEndian(file.AsSpan(12), kind);
        BinaryPrimitives.WriteInt64LittleEndian(file.AsSpan(SequenceAt), sequence);
        BinaryPrimitives.WriteInt32LittleEndian(file.AsSpan(LengthAt), content.Length);
        content.CopyTo(file.AsSpan(HeaderBytes));
        BinaryPrimitives.WriteUInt32LittleEndian(file.AsSpan(ChecksumAt), Checksum(file));
        return file;
    }

    private void Replace(byte[] image, bool syncName, bool mayUseSlot)
    {
        bool wasDurable = isDurable;
        isDurable = false;
        bool hasNewName;
        try
        {
            hasNewName = slotBytes == 0 || !mayUseSlot || !TryWriteSlot(image, wasDurable);
            if (hasNewName)
            {
                // Write the zeroes, because writing to a preallocated extent may still need space.
                byte[] whole = new byte[slotBytes == 0 ? image.Length : 2 * Math.Max(slotBytes, image.Length)];
                image.CopyTo(whole, 0);
                WholeFile.Replace(Path, whole);
            }
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            throw new StateFileException(StateFileError.Io, Path, $"cannot be written: {e.Message}", e);
        }

        // Update this before the directory is synced. If that fails, the next write must still get a higher sequence number.
        highestSeen = Math.Max(highestSeen, SequenceOf(image));
        bool isNameDurable = wasDurable && !hasNewName;
        if (!isNameDurable && syncName)
        {
            SyncDirectory("is written");
        }

        isDurable = isNameDurable || syncName;
    }

    /// <summary>Returns false if the file has no slots, if they are too small, or after an I/O error.</summary>
    private bool TryWriteSlot(byte[] image, bool isNewestDurable)
    {
        try
        {
            if (ReadBytes() is not { } file || NewestIn(file) is not { Slot: { } newest } found || image.Length > file.Length / 2)
            {
                return false;
            }

            int size = file.Length / 2;

            // .NET would take an advisory lock for a sharing restriction.
            using SafeFileHandle handle =
                File.OpenHandle(Path, FileMode.Open, FileAccess.ReadWrite, FileShare.ReadWrite | FileShare.Delete);
            if (!isNewestDurable)
            {
                // The other slot may be the only one on disk. It is not overwritten before this one is there too.
                RandomAccess.Write(handle, found.Image, newest * size);
                FileSync.Flush(handle, Path);
            }

            RandomAccess.Write(handle, image, (1 - newest) * size);
            FileSync.Flush(handle, Path);
            return true;
        }
        catch (IOException)
        {
            return false;
        }
    }

    private static (byte[] Image, int? Slot) NewestIn(byte[] file)
    {
        if (file.Length % 2 != 0 || ImageAt(file, 0) is { } whole && whole.Length == file.Length)
        {
            return (file, null);
        }

        byte[]? first = ImageAt(file.AsSpan(0, file.Length / 2), 0), second = ImageAt(file, file.Length / 2);
        return first is null && second is null ? (file, null)
            : second is null || (first is not null && SequenceOf(first) > SequenceOf(second)) ? (first!, 0)
            : (second, 1);
    }

    private static byte[]? ImageAt(ReadOnlySpan<byte> file, int at)
    {
        ReadOnlySpan<byte> rest = file[at..];
        if (rest.Length < HeaderBytes || BinaryPrimitives.ReadUInt64LittleEndian(rest) != Magic
            || BinaryPrimitives.ReadInt32LittleEndian(rest[LengthAt..]) is var length && (length < 0 || length > rest.Length - HeaderBytes))
        {
            return null;
        }

        ReadOnlySpan<byte> image = rest[..(HeaderBytes + length)];
        return Checksum(image) == BinaryPrimitives.ReadUInt32LittleEndian(image[ChecksumAt..]) ? image.ToArray() : null;
    }

    private static long SequenceOf(ReadOnlySpan<byte> image) => BinaryPrimitives.ReadInt64LittleEndian(image[SequenceAt..]);

    private void SyncDirectory(string done)
    {
        BlockStatus status = Directories.Sync(System.IO.Path.GetDirectoryName(Path)!);
        if (status != BlockStatus.Ok)
        {
            throw new StateFileException(StateFileError.Io, Path, $"{done}, but its directory cannot be synced: {status}");
        }
    }

    private static uint Checksum(ReadOnlySpan<byte> file) => Crc32C.Of(file[..ChecksumAt], file[HeaderBytes..]);
}

/// <param name="Sequence">Increases with every write.</param>
public sealed record AtomicFileContent(long Sequence, ReadOnlyMemory<byte> Bytes);
