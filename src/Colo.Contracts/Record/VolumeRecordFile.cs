using System.Buffers.Text;
using System.Diagnostics;
using System.Security.Cryptography;
using System.Text;
using System.Text.Json;
using Colo.Linux;

namespace Colo.Contracts;

/// <summary>
/// Stores the record as a JSON file in a directory that the agents and the control plane of one machine share. A change takes a file lock
/// and replaces the file atomically. The class has no state of its own.
/// </summary>
/// <remarks>
/// The last two members of the file are its seal: <c>"format": 2, "sha256": "..."</c>. The hash covers every byte before its line. The
/// file stays plain JSON, which users can read with jq.
/// </remarks>
public sealed class VolumeRecordFile : IVolumeRecordStore
{
    private const int MaxRecordBytes = 64 << 10;
    private const int MaxUidLength = 63;

    /// <summary>Space for the largest record. A primary must be able to record the loss of its secondary even on a full disk.</summary>
    private const int ReserveBytes = 4096;

    /// <summary>A writer holds the lock for a few fsyncs. A longer wait would hide a writer that hangs.</summary>
    private static readonly TimeSpan LockTimeout = TimeSpan.FromSeconds(5);
    private static readonly TimeSpan LockRetry = TimeSpan.FromMilliseconds(5);

    private const int CurrentFormat = 2;
    private const int HashCharacters = SHA256.HashSizeInBytes * 2;

    private static readonly byte[] ObjectEnd = "\n}"u8.ToArray();
    private static readonly byte[] FormatName = "\n  \"format\": "u8.ToArray();
    private static readonly byte[] HashName = "\n  \"sha256\": \""u8.ToArray();
    private static readonly byte[] End = "\"\n}"u8.ToArray();

    private readonly string directory;
    private readonly string uid;

    public VolumeRecordFile(string directory, string uid)
    {
        ArgumentException.ThrowIfNullOrEmpty(directory);
        ValidateUid(uid);
        this.directory = directory;
        this.uid = uid;
        Path = System.IO.Path.Combine(directory, uid + ".json");
    }

    public string Path { get; }

    public string Location => Path;

    /// <summary>
    /// A damaged record reads as null and may be created again, so that the control plane rebuilds it. A record that a newer version may
    /// have written still throws.
    /// </summary>
    public bool DamagedCountsAsLost { get; init; }

    /// <summary>A UID names files, sockets and exports: 1-63 of [a-z0-9-].</summary>
    public static void ValidateUid(string uid)
    {
        ArgumentNullException.ThrowIfNull(uid);
        if (uid.Length is 0 or > MaxUidLength || uid.AsSpan().ContainsAnyExcept("abcdefghijklmnopqrstuvwxyz0123456789-"))
        {
            throw new ArgumentException($"volume uid: 1-{MaxUidLength} of [a-z0-9-], not '{uid}'", nameof(uid));
        }
    }

    public VolumeRecord? Read()
    {
        byte[] content;
        try
        {
            // Share everything. Otherwise .NET takes an advisory lock, and a reader could block a writer.
            using FileStream file = new(Path, FileMode.Open, FileAccess.Read, FileShare.ReadWrite | FileShare.Delete, bufferSize: 0);
            if (file.Length > MaxRecordBytes)
            {
                throw new InvalidDataException(
                    $"{Path}: {file.Length} bytes, at most {MaxRecordBytes}. If you delete the file, the record is rebuilt");
            }

            content = new byte[file.Length];
            file.ReadExactly(content);
        }
        catch (Exception e) when (e is FileNotFoundException or DirectoryNotFoundException)
        {
            return null;
        }

        VolumeRecord record;
        try
        {
            record = Parse(content);
        }
        catch (InvalidDataException) when (DamagedCountsAsLost && !IsSealed(content) && !HasNewerFormat(content))
        {
            return null;
        }

        return record.Uid == uid ? record
            : DamagedCountsAsLost ? null
            : throw new InvalidDataException($"{Path}: holds the record of volume {record.Uid}");
    }

    public RecordChange TryCreate(VolumeRecord first)
    {
        ArgumentNullException.ThrowIfNull(first);
        Directory.CreateDirectory(directory);
        using FileStream held = Lock();
        return Read() is { } current ? new(false, current) : Write(first with { Revision = Math.Max(1, first.Revision) });
    }

    public RecordChange TryReplace(VolumeRecord expected, VolumeRecord next)
    {
        ArgumentNullException.ThrowIfNull(expected);
        ArgumentNullException.ThrowIfNull(next);
        if (next.Uid != uid || next.Term < expected.Term)
        {
            throw new ArgumentException($"{next.Uid} term {next.Term} cannot follow {uid} term {expected.Term}", nameof(next));
        }

        using FileStream held = Lock();
        VolumeRecord? current = Read();
        return current is null || current != expected
            ? new(false, current)
            : Write(next with { Revision = Math.Max(expected.Revision + 1, next.Revision) });
    }

    /// <summary>The lock file stays. If it were removed, two writers could lock two different files.</summary>
    public void Delete()
    {
        if (Directory.Exists(directory))
        {
            using FileStream held = Lock();
            WholeFile.Delete(Path);
        }
    }

    // These calls run on the thread pool, because they wait for the lock and for fsync.
    Task<VolumeRecord?> IVolumeRecordStore.ReadAsync(CancellationToken token) => Task.Run(() => DeniedAsIOException(Read), token);

    Task<RecordChange> IVolumeRecordStore.TryCreateAsync(VolumeRecord first, CancellationToken token) =>
        Task.Run(() => DeniedAsIOException(() => TryCreate(first)), token);

    Task<RecordChange> IVolumeRecordStore.TryReplaceAsync(VolumeRecord expected, VolumeRecord next, CancellationToken token) =>
        Task.Run(() => DeniedAsIOException(() => TryReplace(expected, next)), token);

    Task IVolumeRecordStore.DeleteAsync(CancellationToken token) => Task.Run(
        () => DeniedAsIOException(() =>
        {
            Delete();
            return true;
        }),
        token);

    private static T DeniedAsIOException<T>(Func<T> call)
    {
        try
        {
            return call();
        }
        catch (UnauthorizedAccessException e)
        {
            throw new IOException(e.Message, e);
        }
    }

    private RecordChange Write(VolumeRecord changed)
    {
        VolumeRecord record = changed.Validated();
        WholeFile.Replace(Path, Seal(JsonSerializer.SerializeToUtf8Bytes(record, VolumeRecordJson.Default.VolumeRecord)), ReserveBytes);
        Directories.RequireSync(directory);
        return new(true, record);
    }

    private VolumeRecord Parse(byte[] content)
    {
        try
        {
            RequireSeal(content, Path);
            return JsonSerializer.Deserialize(content, VolumeRecordJson.Default.VolumeRecord)?.Validated()
                ?? throw new InvalidDataException($"{Path}: the file contains null instead of a record");
        }
        catch (Exception e) when (e is JsonException or ArgumentException)
        {
            throw new InvalidDataException($"{Path}: {e.Message}", e);
        }
    }

    private FileStream Lock()
    {
        string path = System.IO.Path.Combine(directory, uid + ".lock");
        long start = Stopwatch.GetTimestamp();
        while (true)
        {
            try
            {
                return new FileStream(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.None, bufferSize: 0);
            }
            catch (IOException e) when (e is not DirectoryNotFoundException)
            {
                // The time is checked last, so that a process that was frozen here does not write an outdated decision.
                Thread.Sleep(LockRetry);
                if (Stopwatch.GetElapsedTime(start) >= LockTimeout)
                {
                    throw;
                }
            }
        }
    }

    private static byte[] Seal(ReadOnlySpan<byte> json)
    {
        if (!json.EndsWith(ObjectEnd))
        {
            throw new ArgumentException("must be an indented object", nameof(json));
        }

        byte[] body = [.. json[..^ObjectEnd.Length], (byte)',', .. FormatName, .. Encoding.ASCII.GetBytes($"{CurrentFormat},")];
        return [.. body, .. HashName, .. Hash(body), .. End];
    }

    private static void RequireSeal(ReadOnlySpan<byte> file, string path)
    {
        if (HasNewerFormat(file))
        {
            throw new InvalidDataException($"{path}: the file has a newer format than {CurrentFormat}");
        }

        // Format 1 has no seal. A file with only a part of a seal is damaged.
        if (!IsSealed(file) && (file.IndexOf("sha256"u8) >= 0 || file.IndexOf("\"format\""u8) >= 0))
        {
            throw new InvalidDataException($"{path}: its checksum is wrong. The file is torn or was edited");
        }
    }

    private static bool IsSealed(ReadOnlySpan<byte> file)
    {
        int bodyLength = file.Length - HashName.Length - HashCharacters - End.Length;
        return bodyLength >= 0 && file[bodyLength..].StartsWith(HashName) && file.EndsWith(End)
            && file.Slice(bodyLength + HashName.Length, HashCharacters).SequenceEqual(Hash(file[..bodyLength]));
    }

    /// <summary>A newer format may have another seal, or another way to name its format.</summary>
    private static bool HasNewerFormat(ReadOnlySpan<byte> file) =>
        file.LastIndexOf(FormatName) is >= 0 and var at && Utf8Parser.TryParse(file[(at + FormatName.Length)..], out int format, out _)
            ? format > CurrentFormat
            : IsSealed(file);

    private static byte[] Hash(ReadOnlySpan<byte> body) => Encoding.ASCII.GetBytes(Convert.ToHexStringLower(SHA256.HashData(body)));
}
