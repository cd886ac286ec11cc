namespace Colo.Contracts;

/// <summary>The addresses at which clouds serve the credentials of a node. Neither a guest nor a volume's source may reach them.</summary>
public static class MetadataServices
{
    /// <summary>Most clouds use a link-local address. The others belong to Alibaba, Azure, AWS and Google.</summary>
    public static IReadOnlyList<string> Networks { get; } =
        ["169.254.0.0/16", "100.100.100.200/32", "168.63.129.16/32", "fd00:ec2::/32", "fd20:ce::/32"];
}
