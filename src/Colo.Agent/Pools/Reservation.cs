namespace Colo.Agent.Pools;

/// <summary>What one replica may take in its pool.</summary>
/// <param name="BufferBytes">0 if its buffer is in memory.</param>
internal sealed record Reservation(string Uid, long DiskBytes, long BufferBytes, bool HasLayers, long SnapshotBytes);
