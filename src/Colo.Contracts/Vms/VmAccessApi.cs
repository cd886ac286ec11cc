namespace Colo.Contracts;

/// <summary>Names of the aggregated API whose subresources are WebSockets to a VM. A CRD cannot have such subresources.</summary>
public static class VmAccessApi
{
    public const string Group = "subresources." + ReplicatedVolume.Group;
    public const string GroupVersion = Group + "/" + ReplicatedVolume.Version;
    public const string ApiServiceName = ReplicatedVolume.Version + "." + Group;

    public static IReadOnlyList<VmChannel> Channels { get; } = [VmChannel.Console, VmChannel.Vnc, VmChannel.Ssh];

    public static string SubresourceOf(VmChannel channel) => channel.ToString().ToLowerInvariant();

    public static string PathOf(string @namespace, string name, VmChannel channel) =>
        $"apis/{GroupVersion}/namespaces/{@namespace}/{ProtectedVirtualMachine.Plural}/{name}/{SubresourceOf(channel)}";
}
