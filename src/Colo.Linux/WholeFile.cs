using Microsoft.Win32.SafeHandles;

namespace Colo.Linux;

/// <summary>
/// Replaces a small file atomically: writes a temporary file, syncs it and renames it. An optional reserve file lets the next write
/// succeed on a full disk. Allows one writer per path.
/// </summary>
public static class WholeFile
{
    /// <param name="path">The directory must exist. The caller syncs it if the rename must survive a power cut.</param>
    /// <param name="reserveBytes">Size of the reserve file, at least that of the largest content. 0 creates none.</param>
    /// <exception cref="IOException">The file has the old content, or new content that may not be durable.</exception>
    public static void Replace(string path, ReadOnlySpan<byte> content, int reserveBytes = 0)
    {
        // The name is fixed, so the next write replaces a temporary file that a crash left.
        string temporary = Temporary(path);
        string reserve = Reserve(path);
        try
        {
            Write(PrivateFile.Create(temporary), temporary, content);
            File.Move(temporary, path, overwrite: true);
        }
        catch (IOException) when (File.Exists(reserve))
        {
            // Most likely the disk is full. The blocks of the reserve are allocated, so overwriting them needs no room.
            Write(File.OpenHandle(reserve, FileMode.Open, FileAccess.Write), reserve, content);
            File.Move(reserve, path, overwrite: true);
            File.Delete(temporary);
        }

        FillReserve(path, reserveBytes);
    }

    /// <summary>Writes zeroes, because writing to a preallocated extent may still need space.</summary>
    public static void FillReserve(string path, int reserveBytes)
    {
        FileInfo reserve = new(Reserve(path));
        if (reserveBytes == 0 || (reserve.Exists && reserve.Length == reserveBytes))
        {
            return;
        }

        try
        {
            // Rename only after fsync has succeeded. Otherwise the reserve may have no blocks.
            Write(PrivateFile.Create(Temporary(path)), Temporary(path), new byte[reserveBytes]);
            File.Move(Temporary(path), reserve.FullName, overwrite: true);
        }
        catch (Exception e) when (e is IOException or UnauthorizedAccessException)
        {
            // The disk is full or failing. The next write retries.
        }
    }

    public static void Delete(string path)
    {
        File.Delete(Temporary(path));
        File.Delete(Reserve(path));
        File.Delete(path);
    }

    private static string Temporary(string path) => path + ".new";

    private static string Reserve(string path) => path + ".reserve";

    private static void Write(SafeFileHandle opened, string path, ReadOnlySpan<byte> content)
    {
        using SafeFileHandle handle = opened;
        RandomAccess.Write(handle, content, 0);
        if (RandomAccess.GetLength(handle) > content.Length)
        {
            RandomAccess.SetLength(handle, content.Length);
        }

        FileSync.Flush(handle, path);
    }
}
