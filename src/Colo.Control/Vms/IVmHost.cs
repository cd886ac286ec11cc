using Colo.Contracts;

namespace Colo.Control;

/// <summary>The surroundings of one VM: pods and objects in Kubernetes, or processes and files on one machine.</summary>
/// <remarks>Methods that change something throw <see cref="IOException"/> if they fail. The next reconcile repeats them.</remarks>
public interface IVmHost
{
    /// <summary>The image for a VM that boots now.</summary>
    string Image { get; }

    /// <summary>The VM's anti-affinity group, or null. A host whose nodes are on one machine has none.</summary>
    ObservedGroup? Group => null;

    /// <summary>Null unless the site is shut down.</summary>
    SiteStop? Site => null;

    /// <summary>The other VMs of the namespace that should run.</summary>
    IEnumerable<VmNeighbour> Neighbours() => [];

    /// <summary>The volume of this name in the VM's namespace, or null. Its status must show the latest known record.</summary>
    ReplicatedVolume? FindVolume(string name);

    /// <summary>The data of this Secret in the VM's namespace, or null. Throws <see cref="IOException"/> if it cannot be read.</summary>
    Task<IReadOnlyDictionary<string, byte[]>?> FindSecretAsync(string name, CancellationToken token);

    /// <summary>The name of another VM that uses this volume or has the older claim to it, or null.</summary>
    string? OtherUserOf(string volume);

    /// <summary>Why this host does not boot a VM with this spec, or null. A VM that already runs is not stopped.</summary>
    VmReason? ObstacleTo(VmSpec spec) => null;

    /// <summary>The same for a machine with which the VM has booted before.</summary>
    VmReason? ObstacleTo(VmMachine machine) => null;

    /// <summary>False if the node is cordoned or excluded.</summary>
    bool AcceptsVms(string node);

    /// <summary>True if the node's kubelet is ending its pods for a shutdown. It rejects new ones.</summary>
    bool IsShuttingDown(string node) => false;

    RoomForVm RoomFor(ProtectedVirtualMachine vm) => RoomForVm.Unlimited;

    /// <summary>True if an administrator lets a drain of the node end, whatever still needs it.</summary>
    bool IsDrainAllowed(string node) => false;

    /// <summary>False while too many other VMs leave the node. A reservation ends with a reconcile that stores no migration.</summary>
    bool TryReserveMigration(string node) => true;

    /// <summary>The VM's pods or processes.</summary>
    IReadOnlyList<HostedInstance> Instances();

    /// <summary>Stores the status with a changed record. Throws if the stored record is not the one that this reconcile has read.</summary>
    Task StoreRecordAsync(VmStatus status, CancellationToken token);

    /// <summary>Starts the keeper and <see cref="VmDirectory.QemuScript"/>. Does nothing if they exist.</summary>
    /// <param name="isSecondary">The instance needs twice the guest's memory.</param>
    Task LaunchAsync(VmInstance instance, VmMachine machine, bool isSecondary, CancellationToken token);

    /// <summary>Kills the instance at once.</summary>
    Task RemoveAsync(long instanceToken, CancellationToken token);

    /// <summary>Requests a switchover of the volume to its secondary. Does not wait for it.</summary>
    Task RequestSwitchoverAsync(string volume, string node, CancellationToken token);
}

/// <param name="Message">Why the instance has not started or has ended, or empty.</param>
public sealed record HostedInstance(long Token, HostedState State, string Message = "")
{
    /// <summary>The keeper gets a new image. It may be silent for any time, because its node pulls the image first.</summary>
    public bool IsKeeperUpgrading { get; init; }

    /// <summary>That of <see cref="VmDirectory.QemuScript"/>, if the host knows it.</summary>
    public int? ExitCode { get; init; }
}

public enum HostedState
{
    Present,

    /// <summary>The pod is evicted or deleted, or its node shuts down. QEMU may run until the end of its grace period.</summary>
    Terminating,

    /// <summary>QEMU has ended, or will never start.</summary>
    Ended,
}

/// <param name="Time">Identifies the request.</param>
public sealed record VmRequest(string Verb, DateTimeOffset Time)
{
    /// <summary>Moves the VM to the other node. In mode Restart, the guest shuts down and boots there.</summary>
    public const string Failover = "failover";

    /// <summary>Boots a guest that has powered off.</summary>
    public const string Start = "start";

    /// <summary>Shuts the guest down, and boots it again.</summary>
    public const string Restart = "restart";

    /// <summary>Kills the primary VM.</summary>
    public const string TestFailover = "test-failover";

    /// <summary>Moves the running guest to the other node.</summary>
    public const string Migrate = "migrate";

    /// <summary>Migrates the guest into a QEMU of the current image.</summary>
    public const string Upgrade = "upgrade";

    public const string CancelMigration = "cancel-migration";

    /// <summary>The target of a migration, or null if the planner chooses it.</summary>
    public string? Node { get; init; }

    internal bool ConcernsMigration => Verb is Migrate or Upgrade or CancelMigration;
}
