using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>
/// Removes what the other provisioner leaves after a change between the sidecars and the built-in one. It repeats that, because both run
/// during the rollout.
/// </summary>
internal sealed partial class FormerProvisioner(
    IKubernetes api, StorageWatch watch, OperatorOptions options, TimeProvider time, ILogger<FormerProvisioner> log)
    : IControllerSource, IReconciler
{
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(10);

    private readonly ResourceClient<V1CSIStorageCapacity> capacities = new(api, StorageResources.Capacities, time);

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [ControllerDefinition.OfPasses("formerprovisioner", this, Interval) with { Synced = watch.Synced }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        PassFailures failures = new(token);
        await TryAsync(failures, () => DeleteCapacitiesAsync(failures, token));
        failures.ThrowIfAny();
        return ReconcileResult.After(Interval);
    }

    /// <summary>The scheduler accepts a node if any object reports room, also one that is no longer updated.</summary>
    private async Task DeleteCapacitiesAsync(PassFailures failures, CancellationToken token)
    {
        string manager = options.RunsProvisioner ? "external-provisioner" : ClassPublisher.Manager;
        string selector = $"{ClassPublisher.DriverLabel}={CsiDriver.Name},{ClassPublisher.ManagerLabel}={manager}";
        ListOptions former = new() { Namespace = options.Namespace, LabelSelector = selector };
        foreach (Resource<V1CSIStorageCapacity> capacity in (await capacities.ListAsync(former, token)).Items)
        {
            await TryAsync(failures, () => capacities.DeleteAsync(capacity.Key, capacity.Uid, token));
        }
    }

    private async Task TryAsync(PassFailures failures, Func<Task> step)
    {
        if (await failures.TryAsync(step) is { } failure)
        {
            NotRemoved(log, failure.Message);
        }
    }

    [LoggerMessage(2142, LogLevel.Warning, "the objects of the former provisioner cannot be cleaned up: {Reason}")]
    private static partial void NotRemoved(ILogger log, string reason);
}
