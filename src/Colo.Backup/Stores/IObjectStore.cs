using System.Diagnostics;

namespace Colo.Backup.Stores;

/// <summary>The files of a target. Paths are relative to it. Each failure is a <see cref="BackupException"/>. Thread-safe.</summary>
internal interface IObjectStore
{
    /// <summary>A missing folder is empty. A missing target is a failure.</summary>
    /// <param name="recursive">Lists the files of all folders below it, by their names alone.</param>
    Task<Listing> ListAsync(string folder, bool recursive, CancellationToken token);

    /// <returns>False if the file is missing, or ends before the destination is full.</returns>
    Task<bool> TryReadAsync(string path, long offsetBytes, Memory<byte> destination, CancellationToken token);

    /// <summary>The file appears completely or not at all. It is durable when the task ends.</summary>
    Task WriteAsync(string path, ArraySegment<byte> content, byte[] sha256, CancellationToken token);

    /// <summary>Succeeds if the file is missing.</summary>
    Task DeleteAsync(string path, CancellationToken token);

    /// <summary>The room for new files. A bucket reports no limit.</summary>
    Task<long> FreeBytesAsync(CancellationToken token) => Task.FromResult(long.MaxValue);

    /// <summary>Adds the options and variables with which the program restic finds a repository of this target.</summary>
    void Direct(ProcessStartInfo restic, string repository);
}

internal sealed record Listing(List<StoredFile> Files, List<string> Folders);

internal readonly record struct StoredFile(string Name, long LengthBytes, DateTimeOffset Written);
