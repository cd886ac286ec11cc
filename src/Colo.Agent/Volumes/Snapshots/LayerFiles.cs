using Colo.Agent.Pools;
using Colo.Blocks;
using Colo.Linux;
using Colo.Replication;
using Microsoft.Win32.SafeHandles;

namespace Colo.Agent.Volumes;

/// <param name="replicaDirectory">The layers are beside the disk, so they are set aside and deleted with it.</param>
/// <param name="memoryDirectory">A directory in tmpfs.</param>
internal sealed class LayerFiles(string replicaDirectory, string memoryDirectory) : ILayerFiles
{
    private readonly DefinitionFiles definitions = new(replicaDirectory);

    public ILayerRoom? Room { get; init; }

    public IDefinitionFiles Definitions => definitions;

    public ISavedBlockFile SavedBlocks => new SavedBlockFile(replicaDirectory);

    private string LogPath => Path.Combine(memoryDirectory, "deferred.log");

    /// <summary>A crashed process has left writes that are not in the disk's page cache yet.</summary>
    public bool HasDeferredWrites => Paths.Exists(LogPath) && new FileInfo(LogPath).Length > 0;

    /// <summary>Call this when another disk takes the place of the one to which they were written.</summary>
    public void DropDeferredWrites() => Directories.DeleteFile(LogPath);

    public Task<ILocalDisk> CreateAsync(string id, long lengthBytes) => FileThread.RunAsync<ILocalDisk>(() =>
    {
        File.Delete(PathOf(id));
        return RawFile.Create(PathOf(id), lengthBytes);
    });

    public Task<ILocalDisk?> OpenAsync(string id, bool isReadOnly) =>
        FileThread.RunAsync<ILocalDisk?>(() => Paths.Exists(PathOf(id)) ? RawFile.Open(PathOf(id), new() { ReadOnly = isReadOnly }) : null);

    public Task DeleteAsync(string id) => FileThread.RunAsync(() =>
    {
        Directories.DeleteFile(PathOf(id));
        definitions.Delete(id);
    });

    public Task DeleteAllExceptAsync(IReadOnlyCollection<string> ids) => FileThread.RunAsync(() =>
    {
        foreach (string path in PoolLayout.LayersIn(replicaDirectory).Except(ids.Select(PathOf), StringComparer.Ordinal))
        {
            Directories.DeleteFile(path);
        }

        foreach (string id in definitions.Ids().Except(ids, StringComparer.Ordinal))
        {
            definitions.Delete(id);
        }
    });

    public IWriteLog OpenLog() => new WriteLog(LogPath);

    private string PathOf(string id) => PoolLayout.LayerIn(replicaDirectory, id);

    /// <summary>The file is created by the first write. The caller makes one call at a time.</summary>
    private sealed class WriteLog(string path) : IWriteLog
    {
        private SafeFileHandle? file;
        private volatile bool isDisposed;

        public byte[] Read(int maxBytes)
        {
            byte[] bytes = new byte[Paths.Exists(path) ? Math.Min(RandomAccess.GetLength(Open()), maxBytes) : 0];
            return bytes.Length == 0 ? bytes : bytes[..RandomAccess.Read(Open(), bytes, 0)];
        }

        public bool TryWrite(int offsetBytes, ReadOnlySpan<byte> bytes)
        {
            try
            {
                RandomAccess.Write(Open(), bytes, offsetBytes);
                return true;
            }
            catch (Exception e) when (IsFailure(e))
            {
                return false;
            }
        }

        public bool TryClear()
        {
            try
            {
                RandomAccess.SetLength(Open(), 0);
                return true;
            }
            catch (Exception e) when (IsFailure(e))
            {
                return false;
            }
        }

        public void Dispose()
        {
            isDisposed = true;
            file?.Dispose();
        }

        private static bool IsFailure(Exception e) => e is IOException or UnauthorizedAccessException or ObjectDisposedException;

        private SafeFileHandle Open()
        {
            ObjectDisposedException.ThrowIf(isDisposed, this);
            if (file is null)
            {
                PrivateDirectory.Create(Path.GetDirectoryName(path)!);
                file = File.OpenHandle(path, FileMode.OpenOrCreate, FileAccess.ReadWrite, FileShare.ReadWrite);
            }

            return file;
        }
    }
}
