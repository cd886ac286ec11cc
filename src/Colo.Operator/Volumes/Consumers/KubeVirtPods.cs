using Colo.Kubernetes;
using Colo.Operator.Cluster;

namespace Colo.Operator.Volumes.Consumers;

/// <summary>
/// A VirtualMachineInstance controls its virt-launcher pods: one that runs, and a finished one for each migration. A virt-launcher pod
/// controls the pod that holds its hotplugged claims.
/// </summary>
internal static class KubeVirtPods
{
    public static bool IsLauncher(this Resource<Pod> pod) => pod.Controller()?.Kind == "VirtualMachineInstance";

    /// <summary>True for each pod that <see cref="ByInstance"/> can assign to a VM.</summary>
    public static bool MayBelongToVm(this Resource<Pod> pod) => pod.IsLauncher() || pod.Controller()?.Kind == "Pod";

    /// <summary>Groups pods by their VirtualMachineInstance. The key of all other pods is null.</summary>
    public static ILookup<ObjectKey?, Resource<Pod>> ByInstance(IReadOnlyCollection<Resource<Pod>> pods)
    {
        Dictionary<(string Namespace, string? Uid), ObjectKey?> launchers = [];
        foreach (Resource<Pod> launcher in pods.Where(IsLauncher))
        {
            launchers[(launcher.Key.Namespace, launcher.Uid)] = new ObjectKey(launcher.Key.Namespace, launcher.Controller()!.Name);
        }

        return pods.ToLookup(pod => launchers.GetValueOrDefault((pod.Key.Namespace, pod.IsLauncher() ? pod.Uid : pod.Controller()?.Uid)));
    }
}
