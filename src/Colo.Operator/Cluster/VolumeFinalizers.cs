using System.Security.Cryptography;
using System.Text;

namespace Colo.Operator.Cluster;

public static class VolumeFinalizers
{
    /// <summary>Finalizer on a volume. Keeps the object until the operator has finished the deletion.</summary>
    public const string Operator = "colo.dev/operator";

    /// <summary>
    /// Finalizer on a volume. There is one for each node that may hold a copy, until that copy is deleted or left behind.
    /// </summary>
    public const string NodePrefix = "colo.dev/node.";

    /// <summary>Kubernetes' limit for the part after the slash.</summary>
    private const int LongestName = 63;
    private const int HashLength = 8;

    private static readonly int LongestNode = LongestName - "node.".Length;

    public static string OfNode(string node)
    {
        if (node.Length <= LongestNode)
        {
            return NodePrefix + node;
        }

        string hash = Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(node)))[..HashLength];
        return $"{NodePrefix}{node[..(LongestNode - HashLength - 1)]}-{hash}";
    }

    public static bool IsOfNode(string finalizer) => finalizer.StartsWith(NodePrefix, StringComparison.Ordinal);

    public static bool IsOurs(string finalizer) => finalizer == Operator || IsOfNode(finalizer);

    /// <summary>
    /// The <paramref name="known"/> nodes that have a finalizer. Unknown names are ignored, because a user who creates a volume can write
    /// any finalizer.
    /// </summary>
    public static IReadOnlyList<string> NodesOf(IEnumerable<string>? finalizers, IEnumerable<string> known)
    {
        Dictionary<string, string> names = known.Distinct(StringComparer.Ordinal).ToDictionary(OfNode, n => n, StringComparer.Ordinal);
        return [.. (finalizers ?? []).Select(f => names.GetValueOrDefault(f)).OfType<string>().Distinct(StringComparer.Ordinal)];
    }
}
