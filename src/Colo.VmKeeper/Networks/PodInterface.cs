using System.Text.Json.Nodes;

namespace Colo.VmKeeper;

/// <summary>The interface that the cluster's network plugin has given to this pod.</summary>
internal static class PodInterface
{
    public const string Name = "eth0";

    public static async Task RequireUsableAddressAsync(CancellationToken token)
    {
        string address = (string?)(await ShowAsync("address", token)).FirstOrDefault()?["addr_info"]?[0]?["local"]
            ?? throw new IOException("the pod has no IPv4 address. On an IPv6-only cluster, use a bridge or a networkAttachmentDefinition");
        if (address is PodNetwork.GuestAddress or PodNetwork.Gateway)
        {
            throw new IOException($"the pod's address {address} is reserved for the guest's side. Restart the VM to get another pod");
        }
    }

    /// <summary>Some plugins subtract the header of their tunnel only in the route.</summary>
    public static async Task<int> ReadMtuAsync(CancellationToken token) =>
        (await ShowAsync("route", token)).Min(route => (int?)route?["metrics"]?[0]?["mtu"])
            ?? (int)(await ShowAsync("link", token))[0]!["mtu"]!;

    private static async Task<JsonArray> ShowAsync(string kind, CancellationToken token) =>
        JsonNode.Parse(await Tool.IpAsync($"-json -4 {kind} show dev {Name}", token))!.AsArray();
}
