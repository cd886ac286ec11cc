using Colo.Linux;
using Colo.Replication;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Volumes;

/// <summary>The file verify.saved, beside the disk. It exists only while blocks are saved.</summary>
internal sealed class SavedBlockFile(string replicaDirectory) : ISavedBlockFile
{
    private readonly string path = Path.Combine(replicaDirectory, "verify.saved");

    public Task<int> ReadAsync(long offsetBytes, Memory<byte> destination) => FileThread.RunAsync(() =>
    {
        using SafeFileHandle? file = Paths.Exists(path) ? File.OpenHandle(path, share: FileShare.ReadWrite) : null;
        return file is null ? 0 : RandomAccess.Read(file, destination.Span, offsetBytes);
    });

    public Task WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source) => FileThread.RunAsync(() =>
    {
        using SafeFileHandle file =
            File.OpenHandle(path, FileMode.OpenOrCreate, FileAccess.Write, FileShare.ReadWrite, FileOptions.WriteThrough);
        RandomAccess.Write(file, source.Span, offsetBytes);
        Directories.RequireSync(replicaDirectory);
    });

    public Task DeleteAsync() => FileThread.RunAsync(() => Directories.DeleteFile(path));
}
