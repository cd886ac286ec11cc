using System.Text.Json.Nodes;
using Colo.Cli.Installation.Cluster;
using Colo.Cli.Installation.Local;
using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>
/// Where a command finds the resources: a <see cref="ClusterConnection"/> or a <see cref="LocalInstallation"/>. Each call throws a
/// <see cref="CommandException"/> with a message for the user. A local installation ignores namespaces, because its names are unique.
/// </summary>
internal interface IInstallation : IDisposable
{
    Mode Mode { get; }

    string Namespace { get; }

    IVolumes Volumes { get; }

    IVms Vms { get; }

    ISnapshots Snapshots { get; }

    IManifests Manifests { get; }

    /// <summary>The name of an object in messages.</summary>
    string NameOf(string @namespace, string name);

    /// <summary>Call this before a request. After a timeout, the result says whether anything has worked on the request.</summary>
    Task<IController> LookAtControllerAsync(CancellationToken token);

    /// <summary>A warning that nothing updates the status, or null.</summary>
    Task<string?> WarningAsync(IEnumerable<ListedVolume> volumes, CancellationToken token);
}

internal interface IVolumes
{
    /// <param name="name">As the user gives it. On a cluster it may be a claim's. Null means the only volume.</param>
    Task<ListedVolume> GetAsync(string? name, bool allNamespaces, CancellationToken token);

    Task<ListedVolume?> FindAsync(string @namespace, string name, CancellationToken token);

    /// <param name="namespace">Null: all namespaces.</param>
    Task<IReadOnlyList<ListedVolume>> ListAsync(string? @namespace, CancellationToken token);

    /// <summary>The first listing comes at once. Another follows after each change, and at least every second.</summary>
    IAsyncEnumerable<VolumeListing> WatchAsync(VolumeSelection selection, CancellationToken token);

    Task<ListedVolume> PatchAsync(ListedVolume volume, JsonObject mergePatch, CancellationToken token);

    /// <param name="timeout">Null only submits the request, and its outcome is Accepted.</param>
    /// <returns>Null if the request has ended without a result.</returns>
    /// <exception cref="TimeoutException">The request is still pending.</exception>
    Task<RequestStatus?> RequestAsync(ListedVolume volume, VolumeRequest request, TimeSpan? timeout, CancellationToken token);

    /// <summary>Returns at least the size, the source and the fill. It needs only the right to upload.</summary>
    /// <param name="name">On a cluster it may be pvc/NAME.</param>
    Task<ReplicatedVolume> DescribeUploadAsync(string name, CancellationToken token);

    /// <summary>Returns a stream on which the volume's fill expects an NBD server.</summary>
    Task<Stream> OpenUploadAsync(string name, CancellationToken token);

    /// <summary>Oldest first. Null means all namespaces, or all volumes.</summary>
    Task<IReadOnlyList<RecordedEvent>> EventsAsync(string? @namespace, string? name, CancellationToken token);
}

internal interface IVms
{
    /// <param name="name">Null means the only VM.</param>
    Task<ProtectedVirtualMachine> GetAsync(string? name, CancellationToken token);

    Task<ProtectedVirtualMachine?> FindAsync(string name, CancellationToken token);

    /// <summary>Warns of a VM that it cannot read, and omits it.</summary>
    /// <param name="namespace">Null: all namespaces.</param>
    Task<IReadOnlyList<ProtectedVirtualMachine>> ListAsync(string? @namespace, CancellationToken token);

    /// <summary>Fails instead of omitting a VM. An installation without support for VMs has none.</summary>
    Task<IReadOnlyList<ProtectedVirtualMachine>> ListWholeAsync(string? @namespace, CancellationToken token);

    /// <summary>Never changes a recreated VM of the same name.</summary>
    Task<ProtectedVirtualMachine> PatchAsync(ProtectedVirtualMachine vm, JsonObject mergePatch, CancellationToken token);

    /// <summary>Oldest first.</summary>
    Task<IReadOnlyList<RecordedEvent>> EventsAsync(string @namespace, string name, CancellationToken token);

    /// <summary>Connects to the VM's present primary.</summary>
    Task<Stream> ConnectAsync(string @namespace, string name, VmChannel channel, CancellationToken token);
}

/// <summary>The operator, or the local control loop.</summary>
internal interface IController
{
    /// <returns>Runs is null if that is unknown.</returns>
    Task<(bool? Runs, string Sentence)> EvaluateAsync(CancellationToken token);

    /// <param name="message">Gets a sentence about the controller, without a period.</param>
    async Task<CommandException> TimedOutAsync(Func<string, string> message, CancellationToken token)
    {
        (bool? runs, string sentence) = await EvaluateAsync(token);
        return new(runs == false ? ExitCode.NotRunning : ExitCode.TimedOut, message(char.ToUpperInvariant(sentence[0]) + sentence[1..]));
    }
}
