using Colo.Contracts;

namespace Colo.Control;

/// <summary>One VM as the <see cref="RoomLedger"/> sees it.</summary>
/// <param name="Id">Its namespace and name.</param>
/// <param name="Boot">The pod of a failover or a migration. For a stopped VM, that of its next boot.</param>
public sealed record VmDemand(string Id, VmRoom Boot)
{
    /// <summary>A failover that takes longer waits for a person, as after the loss of a disk.</summary>
    private static readonly TimeSpan LongestFailover = TimeSpan.FromMinutes(10);

    public bool WantsToRun { get; init; } = true;

    /// <summary>The pod of a boot that applies its spec. Null if that is <see cref="Boot"/>.</summary>
    public VmRoom? OfSpec { get; init; }

    /// <summary>The pod of its secondary VM. Null unless it wants lockstep.</summary>
    public VmRoom? Secondary { get; init; }

    /// <summary>The node on which it runs, or null.</summary>
    public string? Node { get; init; }

    /// <summary>The nodes that have a copy of its disks, the primary first.</summary>
    public IReadOnlyList<string> Copies { get; init; } = [];

    /// <summary>The nodes to which its disks move, or on which they are being placed.</summary>
    public IReadOnlyList<string> NextCopies { get; init; } = [];

    /// <summary>Its present pods.</summary>
    public IReadOnlyList<(VmInstance Instance, VmRoom Requests)> Pods { get; init; } = [];

    /// <summary>It has lost its node or is losing it, and nothing but room and the start order keeps it from booting again.</summary>
    public bool IsDisplaced { get; init; }

    /// <summary>Its next boot needs more than its last one did.</summary>
    public bool HasGrown { get; init; }

    /// <summary>Follows the time at which its newest instance was created.</summary>
    public long Token { get; init; }

    /// <summary>
    /// The VM that has run for longest keeps its room. So no tenant gets the room of another by starting, moving or enlarging a VM.
    /// </summary>
    internal (bool, long) Rank => (HasGrown, Token == 0 ? long.MaxValue : Token);

    public static string IdOf(ProtectedVirtualMachine vm) => $"{vm.Metadata.Namespace}/{vm.Metadata.Name}";

    /// <param name="volumeOf">Finds a volume in the VM's namespace by its name.</param>
    /// <param name="isLost">True for a node that is unreachable, or shuts down.</param>
    public static VmDemand Of(
        ProtectedVirtualMachine vm, Func<string, ReplicatedVolume?> volumeOf, Func<string, bool> isLost, DateTimeOffset? now = null)
    {
        (VmSpec spec, VmRecord record) = (vm.Spec, vm.Status?.Record ?? new());
        (ByteQuantity memory, CpuSpec cpu) = record.PresentMachine is { } machine
            ? (machine.Memory, machine.Cpu)
            : (spec.Memory, spec.Cpu);
        ReplicatedVolumeStatus[] disks =
        [
            .. vm.RunningVolumes().Union(vm.VolumeNames(), StringComparer.Ordinal)
                .Select(name => volumeOf(name)?.Status).OfType<ReplicatedVolumeStatus>()
                .Where(disk => disk.CurrentPrimary.Length > 0),
        ];
        string[] copies = [.. disks.Select(disk => disk.Nodes().Where(n => n != disk.NextSecondary).ToArray()).MinBy(n => n.Length) ?? []];
        bool isHeld = vm.Status?.Reason switch
        {
            null or "" or VmStatusReason.NoRoom or VmStatusReason.WaitingForVm or VmStatusReason.NodeShuttingDown => false,
            _ => vm.Status.Phase is VmPhase.Pending or VmPhase.Stopped || now - record.Failover?.StartTime > LongestFailover,
        };
        return new(IdOf(vm), VmRequests.Of(memory, cpu))
        {
            OfSpec = record.PresentMachine is null ? null : VmRequests.Of(spec.Memory, spec.Cpu),
            WantsToRun = vm.ShouldRun && vm.Metadata.DeletionTimestamp is null,
            Secondary = spec.Protection is { Mode: ProtectionMode.Lockstep, Suspended: false } ? VmRequests.Of(memory, cpu, true) : null,
            Node = record.Primary?.Node,
            Copies = copies,
            NextCopies = [.. disks.Select(disk => disk.NextSecondary).OfType<string>().Distinct(StringComparer.Ordinal)],
            Pods =
            [
                .. new[] { record.Primary, record.Partner }.OfType<VmInstance>()
                    .Select(instance => (instance, VmRequests.Of(memory, cpu, isSecondary: instance == record.Secondary))),
            ],
            IsDisplaced = record.Primary is { } primary
                ? isLost(primary.Node)
                : !isHeld && (record.Failover is not null || (now - record.LastStop?.Time < LongestFailover && copies.Any(isLost))),
            HasGrown = record.Machine is { } last && (memory.Bytes > last.Memory.Bytes || cpu.Cores > last.Cpu.Cores),
            Token = record.LastToken,
        };
    }

    internal bool HasPodOn(string node) => Pods.Any(pod => pod.Instance.Node == node);

    internal bool GoesBefore(VmDemand other) =>
        Rank == other.Rank ? string.CompareOrdinal(Id, other.Id) < 0 : Rank.CompareTo(other.Rank) < 0;
}
