namespace Colo.Replication;

/// <summary>The file of a copy's <see cref="SavedBlocks"/>. Each call throws <see cref="IOException"/> if it fails.</summary>
public interface ISavedBlockFile
{
    /// <summary>Returns the number of bytes read, which is lower only at the end of the file. A missing file is empty.</summary>
    Task<int> ReadAsync(long offsetBytes, Memory<byte> destination);

    /// <summary>Creates the file if it is missing. Durable when it returns.</summary>
    Task WriteAsync(long offsetBytes, ReadOnlyMemory<byte> source);

    /// <summary>Durable when it returns.</summary>
    Task DeleteAsync();
}
