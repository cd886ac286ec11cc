namespace Colo.Contracts;

/// <summary>Names of the aggregated API whose subresources are WebSockets to a VM or a disk. A CRD cannot have them.</summary>
public static class VmAccessApi
{
    public const string Group = "subresources." + ReplicatedVolume.Group;
    public const string GroupVersion = Group + "/" + ReplicatedVolume.Version;
    public const string ApiServiceName = ReplicatedVolume.Version + "." + Group;
    public const string Export = "export";
    public const string VolumeSnapshots = "volumesnapshots";
    public const string Claims = "persistentvolumeclaims";

    /// <summary>Without a WebSocket, this subresource returns only what the volume says about its size and its fill.</summary>
    public const string Upload = "upload";

    /// <summary>This subresource is no WebSocket. It returns the <see cref="Contracts.Usage"/> of a volume or VM as JSON.</summary>
    public const string Usage = "usage";

    /// <summary>The HTTP status "Too Early". A backup is being opened, so the client repeats its request.</summary>
    public const int OpeningStatus = 425;

    public static IReadOnlyList<VmChannel> Channels { get; } = [VmChannel.Console, VmChannel.Vnc, VmChannel.Ssh];

    public static string SubresourceOf(VmChannel channel) => channel.ToString().ToLowerInvariant();

    public static string PathOf(string @namespace, string name, VmChannel channel) =>
        PathOf(@namespace, ProtectedVirtualMachine.Plural, name, SubresourceOf(channel));

    public static string PathOf(string @namespace, string plural, string name, string subresource) =>
        $"apis/{GroupVersion}/namespaces/{@namespace}/{plural}/{name}/{subresource}";
}
