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

    [JsonIgnore]
    public bool IsPodNetwork => (Bridge ?? NetworkAttachmentDefinition) is null;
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
    public static IReadOnlyList<VmRule> All { get; } =
    [
        new("networks", "self.networks.all(a, self.networks.exists_one(b, a.name == b.name))",
            "must have different names",
            s => s.Networks.All(a => s.Networks.Count(b => a.Name == b.Name) == 1)),
        new("networks",
            "self.networks.all(n, has(n.bridge) && !has(n.networkAttachmentDefinition))"
                + " || self.networks.all(n, !has(n.bridge) && has(n.networkAttachmentDefinition))",
            "must either all have a bridge or all have a networkAttachmentDefinition",
            s => s.Networks.All(n => n is { Bridge: not null, NetworkAttachmentDefinition: null })
                || s.Networks.All(n => n is { Bridge: null, NetworkAttachmentDefinition: not null })),
    ];
}
