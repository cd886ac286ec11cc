using System.Net;

namespace Colo.Agent.Volumes;

/// <summary>
/// Without TLS, any host on the path can replace the content, so only a checksum proves it. The fill enforces this, and not the CRD,
/// because the manifest of a volume that was filled without one must still apply, also in a restore from YAML.
/// </summary>
internal static class PlainSource
{
    /// <param name="hosts">The server, and its proxy or null. A connection that stays on this node has no path.</param>
    public static void RequireChecksum(bool hasChecksum, params IEnumerable<string?> hosts)
    {
        if (!hasChecksum && !hosts.OfType<string>().All(IsLoopback))
        {
            throw new FillException(
                "An http:// or nbd:// source needs a checksum, because others can change its content on the way. "
                + "Add checksum: sha256:HEX to the source, or use an https:// URL.");
        }
    }

    private static bool IsLoopback(string host) =>
        host is "localhost" || (IPAddress.TryParse(host, out IPAddress? address) && IPAddress.IsLoopback(address));
}
