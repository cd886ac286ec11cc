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

    /// <summary>Name of a NetworkAttachmentDefinition of Multus in the same namespace. It must pass frames of any MAC address.</summary>
    [Text(63, Pattern = VolumeRules.NamePattern, Allowed = "the name of a NetworkAttachmentDefinition in the same namespace")]
    public string? NetworkAttachmentDefinition { get; init; }

    /// <summary>MAC address of the interface. The default is derived from the VM's UID and the name of the interface.</summary>
    [Text(17, Pattern = "^[0-9a-f][02468ace](:[0-9a-f]{2}){5}$", Allowed = "a unicast address in lower case, such as 52:54:00:77:00:10")]
    public string? Mac { get; init; }

    /// <summary>The network card that the guest sees.</summary>
    public NetworkModel Model { get; init; } = NetworkModel.Virtio;

    /// <summary>The ports of the guest that clients reach through the VM's Service. Only for the pod network.</summary>
    [Items(Max = PodNetwork.MaxPorts)]
    public IReadOnlyList<VmPortSpec> Ports { get; init; } = [];

    [JsonIgnore]
    public bool IsPodNetwork => (Bridge ?? NetworkAttachmentDefinition) is null;

    /// <summary>A record would compare the list of ports by reference.</summary>
    public bool Equals(VmNetworkSpec? other) => other is not null && VolumeDocument.ToJson(this) == VolumeDocument.ToJson(other);

    public override int GetHashCode() => StringComparer.Ordinal.GetHashCode(Name);
}

public enum NetworkModel
{
    /// <summary>The guest needs a driver for virtio-net.</summary>
    Virtio,

    /// <summary>An emulated Intel card.</summary>
    E1000,
}

internal static class VmNetworkRules
{
    private const string IsPodNetwork = "!has(n.bridge) && !has(n.networkAttachmentDefinition)";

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
        new("networks", $"self.networks.filter(n, {IsPodNetwork}).size() <= 1",
            "must have at most one interface on the pod network",
            s => s.Networks.Count(n => n.IsPodNetwork) <= 1),
        new("networks", $"self.networks.all(n, n.ports.size() == 0 || {IsPodNetwork})",
            "can have ports only on the pod network. On other networks, clients reach all ports at the guest's own address",
            s => s.Networks.All(n => n.Ports.Count == 0 || n.IsPodNetwork)),
        new("networks",
            "self.networks.all(n, n.ports.all(a, n.ports.exists_one(b, a.port == b.port && a.protocol == b.protocol"
                + " || has(a.name) && has(b.name) && a.name == b.name)))",
            "must not repeat a port or the name of a port",
            s => s.Networks.All(n => n.Ports.All(a =>
                n.Ports.Count(b => (a.Port, a.Protocol) == (b.Port, b.Protocol) || a.EffectiveName == b.EffectiveName) == 1))),
    ];
}
