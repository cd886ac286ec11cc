namespace Colo.Contracts;

/// <summary>The amounts by which a kubelet admits a VM's pod. It describes what a node has left, or what a pod takes.</summary>
/// <param name="Devices">Each VM takes one. It stands for the resources of all device plugins that its pod requests.</param>
public sealed record VmRoom(long MemoryBytes, long MilliCpus, long Pods, long Devices)
{
    /// <summary>Why the kubelet admits no VM at all, or null. It follows the node's name in a sentence.</summary>
    public string? Fault { get; init; }

    public VmRoom Plus(VmRoom other) => Add(other, 1);

    public VmRoom Minus(VmRoom other) => Add(other, -1);

    /// <summary>Null if the pod fits. The text omits the free amount, which changes often and reveals the pods of others.</summary>
    public string? LackFor(VmRoom pod) => Fault
        ?? (pod.MemoryBytes > MemoryBytes ? "has too little free memory"
            : pod.MilliCpus > MilliCpus ? "has too little free CPU"
            : pod.Pods > Pods ? "has reached its limit of pods"
            : pod.Devices > Devices ? "has no free KVM or TUN device"
            : null);

    private VmRoom Add(VmRoom other, int sign) => this with
    {
        MemoryBytes = MemoryBytes + (sign * other.MemoryBytes),
        MilliCpus = MilliCpus + (sign * other.MilliCpus),
        Pods = Pods + (sign * other.Pods),
        Devices = Devices + (sign * other.Devices),
    };
}
