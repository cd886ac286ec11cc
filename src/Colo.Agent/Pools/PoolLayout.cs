namespace Colo.Agent.Pools;

/// <summary>The files in a replica's directory that take a pool's space.</summary>
internal static class PoolLayout
{
    public const string SnapshotPrefix = "snapshot-";
    private const string LayerSuffix = ".layer";

    public static string DiskIn(string replica) => Path.Combine(replica, "disk.raw");

    public static string ChecksumsIn(string replica) => Path.Combine(replica, "disk.sums");

    public static string BufferIn(string replica) => Path.Combine(replica, "buffer");

    public static string LayerIn(string replica, string id) => Path.Combine(replica, SnapshotPrefix + id + LayerSuffix);

    public static string[] LayersIn(string replica) => Directory.GetFiles(replica, $"{SnapshotPrefix}*{LayerSuffix}");
}
