namespace Colo.Replication;

/// <summary>Shows work in the background whether guests use its pool, through any volume that has a copy there.</summary>
public sealed class PoolActivity
{
    /// <summary>The size in which resyncs and fills copy.</summary>
    internal const int ChunkBytes = 1 << 20;

    private long requests;

    /// <summary>Only a change has a meaning, because concurrent requests may count as one.</summary>
    internal long Requests => Volatile.Read(ref requests);

    /// <summary>A request for a whole chunk does not count. Otherwise a restore would yield to its own writes.</summary>
    internal void NoteRequest(int bytes)
    {
        if (bytes < ChunkBytes)
        {
            Volatile.Write(ref requests, requests + 1);
        }
    }
}
