using Colo.Kubernetes;
using Colo.Operator.Options;

namespace Colo.Operator.Volumes;

/// <summary>After SIGTERM, all other controllers run until this one has finished. The promotion of a VM's disk waits for the VM.</summary>
internal sealed class VolumeController(WorkQueue queue, VolumeWorker worker, OperatorOptions options) : IControllerSource
{
    public const string Name = "replicatedvolume";

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new(queue, worker) { Workers = options.Workers, FinishesOnStop = true }];
}
