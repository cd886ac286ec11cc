using Colo.Cli.Manifests;
using Colo.Contracts;

namespace Colo.Cli.Installation;

/// <summary>
/// The stored volumes and VMs, as a restore reads and writes them. A local installation needs no control loop for that, and each write
/// starts it like `up`.
/// </summary>
internal interface IManifests
{
    /// <summary>Its status may be missing.</summary>
    Task<ReplicatedVolume?> FindVolumeAsync(string @namespace, string name, CancellationToken token);

    /// <summary>Its status may have only the record.</summary>
    Task<ProtectedVirtualMachine?> FindVmAsync(string name, CancellationToken token);

    /// <summary>Why the VM could not boot here, or would disturb another one. Null if nothing is known against it.</summary>
    Task<string?> ObstacleAsync(ProtectedVirtualMachine vm, CancellationToken token);

    /// <summary>Fails if a name is taken.</summary>
    Task CreateAsync(IReadOnlyList<ReplicatedVolume> volumes, CancellationToken token);

    /// <param name="vm">It exists if it has a UID, and then only gets its missing volumes.</param>
    /// <param name="secrets">Only a local installation stores them.</param>
    Task<ProtectedVirtualMachine> CreateAsync(
        ProtectedVirtualMachine vm, IReadOnlyList<ReplicatedVolume> missing, IReadOnlyList<SecretManifest> secrets, TimeSpan timeout,
        CancellationToken token);

    /// <summary>Unlike a merge, this also removes the fields that the new spec lacks.</summary>
    Task<ProtectedVirtualMachine> ReplaceSpecAsync(ProtectedVirtualMachine vm, VmSpec spec, bool isDry, CancellationToken token);
}
