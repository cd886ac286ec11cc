using Colo.Kubernetes;

namespace Colo.Operator.Csi.Volumes;

/// <summary>The leader runs these controllers if the CSI driver is enabled.</summary>
internal sealed class StorageControllers(StorageWatch watch, Provisioner provisioner, Resizer resizer, ClassPublisher classes)
    : IControllerSource
{
    public IEnumerable<ControllerDefinition> DefineControllers() =>
    [
        new(watch.Volumes, provisioner) { Synced = watch.Synced, Watches = [KeySources.Running(watch.RunAsync)] },
        new(watch.GrowingClaims, resizer) { Synced = watch.Synced },
        new(watch.Classes, classes) { Synced = watch.Synced },
    ];
}
