using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Colo.Operator.Volumes.Consumers;
using k8s;

namespace Colo.Operator.Volumes.Quiesce;

/// <summary>Finds the VirtualMachineInstance that uses a volume.</summary>
internal sealed class GuestFinder(IKubernetes api, PodChecker checker, OperatorOptions options, TimeProvider time)
{
    /// <summary>
    /// Label on a volume. Set it to the VirtualMachineInstance of the same namespace that a checkpoint freezes. It also works as an
    /// annotation.
    /// </summary>
    private const string InstanceKey = "colo.dev/vmi";

    /// <summary>The checkpoint waits for the search.</summary>
    private static readonly TimeSpan RequestTimeout = TimeSpan.FromSeconds(3);

    private readonly ResourceClient<Pod> pods = new(api, Pods.Type, time) { RequestTimeout = RequestTimeout };

    /// <exception cref="QuiesceException">There is not exactly one.</exception>
    public async Task<ObjectKey> FindAsync(Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        ObjectMetadata metadata = volume.Value.Metadata;
        string? named = metadata.Labels?.GetValueOrDefault(InstanceKey) ?? metadata.Annotations?.GetValueOrDefault(InstanceKey);
        try
        {
            return await UsersOfClaimAsync(volume, token) switch
            {
                [var only] => only,
                _ when named is not null => new(volume.Key.Namespace, named),
                [] => throw new QuiesceException(
                    $"no running virtual machine uses the volume through a claim, and no label or annotation {InstanceKey} names one"),
                var several => throw new QuiesceException($"{several.Length} virtual machines share the volume's claim"),
            };
        }
        catch (ApiException e)
        {
            throw new QuiesceException($"the operator cannot find the pods of the volume's claim: {e.Message}", e);
        }
    }

    /// <summary>Only volumes of the operator's namespace have claims. So a tenant's volume cannot lead to another namespace.</summary>
    private async Task<ObjectKey[]> UsersOfClaimAsync(Resource<ReplicatedVolume> volume, CancellationToken token)
    {
        if (volume.Key.Namespace != options.Namespace || volume.Value.Status?.Consumers is not { Count: > 0 } consumers
            || await checker.ClaimOfAsync(volume, token) is not { } claim)
        {
            return [];
        }

        List<Resource<Pod>> found = [];
        foreach (ListOptions onNode in consumers.Select(consumer => Pods.OnNode(consumer.Node, claim.Namespace)))
        {
            found.AddRange((await pods.SelectAsync(onNode, pod => pod.MayBelongToVm(), token)).Items);
        }

        return
        [
            .. KubeVirtPods.ByInstance(found).Where(vm => vm.Any(p => PodChecker.Uses(p, claim.Name))).Select(vm => vm.Key)
                .OfType<ObjectKey>(),
        ];
    }
}
