using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The files of a replica's layers. Each call throws <see cref="IOException"/> if it fails.</summary>
public interface ILayerFiles
{
    /// <summary>Null if only the file system limits the layers.</summary>
    ILayerRoom? Room => null;

    /// <summary>Creates a sparse file, in place of an existing one. Its name is durable.</summary>
    Task<ILocalDisk> CreateAsync(string id, long lengthBytes);

    /// <summary>Null if the file does not exist.</summary>
    Task<ILocalDisk?> OpenAsync(string id, bool isReadOnly);

    Task DeleteAsync(string id);

    Task DeleteAllExceptAsync(IReadOnlyCollection<string> ids);

    IWriteLog OpenLog();

    /// <summary>Null if these files keep no definitions of VMs. The deletion of a layer also deletes its definition.</summary>
    IDefinitionFiles? Definitions => null;

    /// <summary>Without this file, a verify overwrites no block that differs.</summary>
    ISavedBlockFile? SavedBlocks => null;
}

/// <summary>The definitions of the VMs whose snapshots the layers hold, by the layer's ID. A damaged one counts as missing.</summary>
public interface IDefinitionFiles
{
    Task<IReadOnlyDictionary<string, string>> ReadAllAsync();

    /// <summary>Durable when it returns. Does nothing if the layer has a definition already, or does not exist.</summary>
    Task StoreAsync(string id, string definition);
}

/// <summary>A file in memory. Like the page cache, it survives a crash of the process, and no reboot.</summary>
public interface IWriteLog : IDisposable
{
    /// <summary>Returns at most <paramref name="maxBytes"/>, and nothing if the file does not exist.</summary>
    byte[] Read(int maxBytes);

    /// <summary>False if there is no memory for it.</summary>
    bool TryWrite(int offsetBytes, ReadOnlySpan<byte> bytes);

    bool TryClear();
}

/// <summary>Stores which layers a replica has, oldest first.</summary>
public interface ILayerList
{
    IReadOnlyList<StoredLayer> Layers { get; }

    /// <summary>Always writes, because an earlier write that failed may have taken effect. Durable when it returns.</summary>
    Task StoreAsync(IReadOnlyList<StoredLayer> layers);
}

/// <summary>A layer in replica.state. The property names are part of the file format.</summary>
/// <param name="Time">In milliseconds since 1970.</param>
/// <param name="IsComplete">False while it is cut or removed. The next open removes such a layer.</param>
public sealed record StoredLayer(string Id, string Owner, long Time, long Size, bool IsComplete)
{
    public SnapshotIdentity ToIdentity() => new() { Id = Id, Owner = Owner, TimeUnixMilliseconds = Time, SizeBytes = Size };
}
