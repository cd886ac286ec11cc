using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Serialization;

namespace Colo.Contracts;

public sealed record VmNetworkSpec
{
    /// <summary>Name of the interface.</summary>
    [Text(20, Pattern = VolumeRules.NamePattern, Allowed = VmRules.DeviceNameAllowed)]
    public required string Name { get; init; }

    /// <summary>Name of a Linux bridge that exists on the nodes.</summary>
    [Text(15, Pattern = "^[A-Za-z0-9][-A-Za-z0-9_.]*$", Allowed = "the name of a network interface")]
    public string? Bridge { get; init; }

    /// <summary>The VLAN of the guest's untagged frames on a bridge. Without a trunk, the card is an access port.</summary>
    [Bounds(Min = "1", Max = "4094")]
    public int? Vlan { get; init; }

    /// <summary>
    /// The VLANs that the guest may use with tags on a bridge, such as "10,20,100-199". Without a vlan, untagged frames are dropped.
    /// </summary>
    [Text(200, Pattern = VlanList.Pattern, Allowed = VlanList.Allowed)]
    public string? Trunk { get; init; }

    /// <summary>Name of a NetworkAttachmentDefinition of Multus in the same namespace. It must pass frames of any MAC address.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a NetworkAttachmentDefinition in the same namespace")]
    public string? NetworkAttachmentDefinition { get; init; }

    /// <summary>MAC address of the interface. The default is derived from the VM's UID and the name of the interface.</summary>
    [Text(17, Pattern = "^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$", Allowed = "a unicast address in lower case, such as 52:54:00:77:00:10")]
    public string? Mac { get; init; }

    /// <summary>The network card that the guest sees.</summary>
    public NetworkModel Model { get; init; } = NetworkModel.Virtio;

    /// <summary>Position of the card on the guest's PCI bus. By default, a card keeps its slot, and a new one gets the lowest.</summary>
    [Bounds(Min = "0", Max = "3")]
    public int? Slot { get; init; }

    /// <summary>The ports of the guest that clients reach through the VM's Service. Only one interface can have them.</summary>
    [Items(Max = PodNetwork.MaxPorts)]
    public IReadOnlyList<VmPortSpec> Ports { get; init; } = [];

    /// <summary>
    /// The guest's IPv4 address on a bridge or with Multus, to which the Service leads. It does not configure the guest. The default comes
    /// from the guest agent.
    /// </summary>
    [Text(15, Pattern = VmNetworkRules.AddressPattern, Allowed = "an IPv4 address, such as 192.0.2.10")]
    public string? Address { get; init; }

    [JsonIgnore]
    public bool IsPodNetwork => (Bridge ?? NetworkAttachmentDefinition) is null;

    [JsonIgnore]
    public bool HasVlans => Vlan is not null || Trunk is not null;

    /// <summary>All VLANs that the guest reaches through this card.</summary>
    public IEnumerable<int> Vlans() => Vlan is { } untagged ? TaggedVlans().Prepend(untagged) : TaggedVlans();

    /// <summary>The card's <see cref="Vlan"/> is untagged, even if the trunk lists it.</summary>
    public IEnumerable<int> TaggedVlans() => Trunk is null ? [] : VlanList.Parse(Trunk).Where(id => id != Vlan);

    /// <summary>The MAC address with its default. The first byte marks a locally administered unicast address.</summary>
    public string MacWith(string seed) =>
        Mac ?? "52" + string.Concat(SHA256.HashData(Encoding.UTF8.GetBytes($"{seed}/{Name}")).Take(5).Select(b => $":{b:x2}"));

    /// <summary>A record would compare the list of ports by reference.</summary>
    public bool Equals(VmNetworkSpec? other) => other is not null && VolumeDocument.ToJson(this) == VolumeDocument.ToJson(other);

    public override int GetHashCode() => StringComparer.Ordinal.GetHashCode(Name);
}

internal static class VmNetworkRules
{
    public const string AddressPattern = $"^({Octet}[.]){{3}}{Octet}$";

    private const string IsPodNetwork = "!has(n.bridge) && !has(n.networkAttachmentDefinition)";
    private const string Octet = "(25[0-5]|2[0-4][0-9]|1[0-9][0-9]|[1-9]?[0-9])";

    public static IReadOnlyList<VmRule> All { get; } =
    [
        new("networks", "self.networks.all(a, self.networks.exists_one(b, a.name == b.name))",
            "must have different names",
            s => s.Networks.All(a => s.Networks.Count(b => a.Name == b.Name) == 1)),
        new("networks", "self.networks.all(n, !has(n.bridge) || !has(n.networkAttachmentDefinition))",
            "must not have both a bridge and a networkAttachmentDefinition",
            s => s.Networks.All(n => n.Bridge is null || n.NetworkAttachmentDefinition is null)),
        new("networks", "self.networks.all(n, has(n.bridge)) || self.networks.all(n, !has(n.bridge))",
            "must all have a bridge if one has, because the VM's pod is then on the network of its node",
            s => s.Networks.All(n => n.Bridge is not null) || s.Networks.All(n => n.Bridge is null)),
        new("networks", "self.networks.all(n, has(n.bridge) || !has(n.vlan) && !has(n.trunk))",
            "can have a vlan or a trunk only with a bridge. With Multus, the NetworkAttachmentDefinition sets the VLAN",
            s => s.Networks.All(n => n.Bridge is not null || !n.HasVlans)),
        new("networks", "self.networks.all(n, !has(n.trunk) || n.trunk.findAll('[0-9]+').map(id, int(id)).isSorted())",
            "must list the VLANs of a trunk in ascending order",
            s => s.Networks.All(n => n.Trunk is null || VlanList.IsValid(n.Trunk))),
        new("networks", $"self.networks.filter(n, {IsPodNetwork}).size() <= 1",
            "must have at most one interface on the pod network",
            s => s.Networks.Count(n => n.IsPodNetwork) <= 1),
        new("networks", "self.networks.filter(n, n.ports.size() > 0).size() <= 1",
            "can have ports on only one interface, because a Service leads to one address",
            s => s.Networks.Count(n => n.Ports.Count > 0) <= 1),
        new("networks", $"self.networks.all(n, !has(n.address) || !({IsPodNetwork}))",
            $"cannot have an address on the pod network, which gives each guest {PodNetwork.GuestAddress}",
            s => s.Networks.All(n => n.Address is null || !n.IsPodNetwork)),
        new("networks",
            "self.networks.all(n, n.ports.all(a, n.ports.exists_one(b, a.port == b.port && a.protocol == b.protocol"
                + " || has(a.name) && has(b.name) && a.name == b.name)))",
            "must not repeat a port or the name of a port",
            s => s.Networks.All(n => n.Ports.All(a =>
                n.Ports.Count(b => (a.Port, a.Protocol) == (b.Port, b.Protocol) || a.EffectiveName == b.EffectiveName) == 1))),
    ];
}
