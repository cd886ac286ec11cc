using System.Text.Json.Nodes;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>A tap on a bridge of the node, or on a bridge with an interface that Multus has added to the pod.</summary>
internal sealed class BridgedTap(VmNetworkSpec network, int index, TapDevice tap) : INetworkBackend
{
    /// <summary>A tap accepts no larger MTU.</summary>
    private const int MaxMtu = 65521;

    /// <summary>A large table of tracked connections must not prolong the guest's pause. TCP repeats what is dropped meanwhile.</summary>
    private static readonly TimeSpan TrackingWait = TimeSpan.FromMilliseconds(20);

    private readonly BridgePort vlans = new(network, tap);

    public IEnumerable<string> QemuArguments => tap.QemuArguments;

    /// <summary>True if the bridge was deleted, or no longer filters VLANs. Always false if /sys shows another network namespace.</summary>
    public bool HasLostBridge => HasTap && (!Directory.Exists($"/sys/class/net/{tap.Name}/master") || vlans.FaultInSys() is not null);

    private bool HasTap => Directory.Exists($"/sys/class/net/{tap.Name}");

    private string Bridge => network.Bridge ?? $"colobr{index}";

    public async Task PrepareAsync(CancellationToken token)
    {
        JsonNode link = (await ShowAsync($"dev {network.Bridge ?? $"net{index + 1}"}", token))[0];
        if (vlans.FaultOf(link) is { } fault)
        {
            throw new IOException(fault);
        }

        if (network.Bridge is null)
        {
            RequireForeignAddresses(link["linkinfo"]);
            await Task.WhenAny(Tool.IpAsync($"link add {Bridge} type bridge", token)); // fails if it exists
            await Tool.IpAsync($"link set dev net{index + 1} master {Bridge} up", token);
            await Tool.IpAsync($"link set dev {Bridge} up", token);
        }
    }

    public async Task ConnectAsync(CancellationToken token)
    {
        await AttachAsync(token);
        tap.SetUp();
    }

    public async Task AttachAsync(CancellationToken token) =>
        await (await JoinBridgeAsync(token) ? ResetTrackingAsync(token) : Task.CompletedTask);

    public Task RaiseAsync(CancellationToken token)
    {
        tap.SetUp();

        // Few entries are new since the attach, so the guest does not wait for them.
        _ = ResetTrackingAsync(CancellationToken.None);
        return Task.CompletedTask;
    }

    public Task DisconnectAsync() => tap.SetDownAsync();

    /// <summary>The guest may have been on this node before. This fails on a node that tracks nothing.</summary>
    private Task ResetTrackingAsync(CancellationToken token) => network.Bridge is null
        ? Task.CompletedTask
        : Task.WhenAny(FileThread.RunAsync(TrackedConnections.AcceptBypassed), Task.Delay(TrackingWait, token));

    /// <returns>True if the tap was no port yet.</returns>
    private async Task<bool> JoinBridgeAsync(CancellationToken token)
    {
        if (network.Bridge is null)
        {
            await PrepareAsync(token);
        }

        JsonNode[][] links = await Task.WhenAll(ShowAsync($"dev {Bridge}", token), ShowAsync($"master {Bridge}", token));
        (JsonNode bridge, JsonNode[] ports) = (links[0][0], links[1]);
        if (vlans.FaultOf(bridge) is { } fault)
        {
            await tap.SetDownAsync();
            throw new IOException(fault);
        }

        bool isPort = ports.Any(port => NameOf(port) == tap.Name);

        // A bridge takes the lowest address and the lowest MTU of its ports. The tap leaves both as they are.
        // A new port is in the bridge's default VLAN, so it must be down.
        await Tool.IpAsync(
            $"link set dev {tap.Name} {(isPort ? "" : "down ")}address fe{network.Mac![2..]} mtu {MtuFor(bridge, ports)} master {Bridge}",
            token);
        await (BridgePort.FiltersVlans(bridge) ? vlans.ApplyAsync(token) : Task.CompletedTask);
        if (network.TaggedVlans().FirstOrDefault() is > 0 and int first)
        {
            // This reports a kernel that cannot tag the announcements. The next step removes the filter.
            await tap.TagAnnouncementsAsync(first, token);
        }

        await tap.RemoveTemporaryFiltersAsync(token);
        return !isPort;
    }

    /// <summary>The tap of another VM may still hold the bridge below the MTU of its other ports.</summary>
    private static int MtuFor(JsonNode bridge, JsonNode[] ports)
    {
        int? others = ports.Where(port => !NameOf(port).StartsWith(TapDevice.Prefix, StringComparison.Ordinal))
            .Min(port => (int?)port["mtu"]);
        return Math.Min(Math.Max((int)bridge["mtu"]!, others ?? 0), MaxMtu);
    }

    private static void RequireForeignAddresses(JsonNode? info)
    {
        if ((string?)info?["info_kind"] is ("macvlan" or "macvtap" or "ipvlan" or "ipvtap") and var kind
            && (string?)info!["info_data"]?["mode"] != "passthru")
        {
            throw new IOException($"its interface of type {kind} receives no frames for the guest's MAC address. "
                + "Use a NetworkAttachmentDefinition of type bridge");
        }
    }

    private static string NameOf(JsonNode link) => (string)link["ifname"]!;

    /// <summary>Some versions of ip print an empty object for each interface that the filter has left out.</summary>
    private static async Task<JsonNode[]> ShowAsync(string filter, CancellationToken token) =>
    [
        .. JsonNode.Parse(await Tool.IpAsync($"-json -details link show {filter}", token))!.AsArray().OfType<JsonNode>()
            .Where(link => link["ifname"] is not null),
    ];
}
