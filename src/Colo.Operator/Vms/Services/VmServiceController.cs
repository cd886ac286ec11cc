using System.Net;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Vms.Services;

/// <summary>Points the Service of each VM with ports at its primary. It has its own queue, so that no failover waits for it.</summary>
internal sealed class VmServiceController : IControllerSource, IReconciler, IDisposable
{
    private const int Workers = 8;

    /// <summary>A tenant can put the label on objects of any size.</summary>
    private const int MaxObjectBytes = 64 << 10;

    /// <summary>The operator watches neither foreign Services nor quotas, and no change of a Node queues a VM.</summary>
    private static readonly TimeSpan ObstacleRecheck = TimeSpan.FromSeconds(15);

    private readonly VmWatch watch;
    private readonly EventRecorder events;
    private readonly IReadOnlyList<string> subnets;
    private readonly WorkQueue queue;
    private readonly LabelledObjects services;
    private readonly LabelledObjects slices;

    public VmServiceController(
        IKubernetes api, VmWatch watch, EventRecorder events, OperatorOptions options, TimeProvider time, ILogger<VmServiceController> log)
    {
        (this.watch, this.events, subnets) = (watch, events, options.Vm.ServiceSubnets);
        queue = new("vmservice", new WorkQueueOptions { MaxDelay = ObstacleRecheck }, time);
        services = new(api, TypeOf("", "services", "Service"), options.WatchNamespaces, time, log);
        slices = new(api, TypeOf("discovery.k8s.io", "endpointslices", "EndpointSlice"), options.WatchNamespaces, time, log);
        watch.Changed += queue.Add;
        watch.VmChanged += QueueRivals;
    }

    public IEnumerable<ControllerDefinition> DefineControllers() =>
        [new(queue, this) { Workers = Workers, Watches = [services.WatchAsync, slices.WatchAsync], Synced = watch.Synced }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (watch.Vm(key) is not { } vm)
        {
            // The Service is left to the garbage collector. The VM may only be unreadable, and must then keep its address.
            await DeleteSliceAsync(key, token);
            return ReconcileResult.Done;
        }

        if (!ServiceEndpoint.PortsOf(vm.Value.Spec.Networks).Any())
        {
            await DeleteSliceAsync(key, token);
            await services.DeleteAsync(key, key.Name, token);
            return ReconcileResult.Done;
        }

        // If a change of the Service is rejected, its endpoint must still follow the VM.
        Resource<JsonElement>? service = services.Cached(key);
        bool isDone = vm.IsBeingDeleted || await TryAsync(
            vm, $"Service {key.Name}", async () => service = await services.ApplyAsync(key, ServiceManifests.Service(vm), token));
        if (service is not null && FindEndpoint(vm) is { } endpoint)
        {
            ObjectKey sliceKey = ServiceManifests.SliceKeyOf(key);
            JsonNode slice = ServiceManifests.Slice(key, service.Uid, endpoint);
            isDone &= await TryAsync(vm, $"EndpointSlice {sliceKey.Name}", () => slices.ApplyAsync(sliceKey, slice, token));
        }
        else
        {
            await DeleteSliceAsync(key, token);
        }

        bool dependsOnNodes = ServiceEndpoint.NetworkOutsidePods(vm.Value.Spec.Networks) is not null;
        return isDone && !dependsOnNodes ? ReconcileResult.Done : ReconcileResult.After(ObstacleRecheck);
    }

    public void Dispose()
    {
        watch.Changed -= queue.Add;
        watch.VmChanged -= QueueRivals;
        queue.Dispose();
    }

    private ServiceEndpoint? FindEndpoint(Resource<ProtectedVirtualMachine> vm)
    {
        if (ServiceEndpoint.NetworkOutsidePods(vm.Value.Spec.Networks) is not { } network)
        {
            return ServiceEndpoint.OfPod(vm, watch.PodsOf(vm.Key));
        }

        if (vm.Value.Status is not { Record: { } record } status || (record.Primary ?? record.Secondary) is null)
        {
            return null;
        }

        IReadOnlyList<string> addresses = network.Address is { } named ? [named] : status.Addresses ?? [];
        IPAddress[] allowed = [.. ServiceEndpoint.InSubnets(addresses, subnets)];
        HashSet<IPAddress> foreign = ForeignAddresses.For(vm.Key.Namespace, watch.Cluster.Nodes.Select(node => node.Value), watch.Vms);
        if (allowed.Except(foreign).FirstOrDefault() is { } address)
        {
            return ServiceEndpoint.OfGuest(network, address);
        }

        if (addresses.Count > 0 || subnets.Count == 0)
        {
            string cause = allowed.Length > 0
                ? $"a Node or a VM of another namespace also has the address {allowed[0]}. Give the guest another one"
                : "no address of the guest is in the chart's vm.serviceSubnets. An administrator can add the subnet there";
            events.Record(
                VmWatch.Type.ReferenceTo(vm), EventType.Warning, VmEventReason.ServiceFailed,
                $"the Service {vm.Key.Name} has no endpoint, because {cause}");
        }

        return null;
    }

    /// <summary>Queues the VMs that claim an address which this one has taken or given up.</summary>
    private void QueueRivals(ResourceChange<ProtectedVirtualMachine> change)
    {
        HashSet<IPAddress> changed = [.. ForeignAddresses.ClaimsOf(change.Old)];
        changed.SymmetricExceptWith(ForeignAddresses.ClaimsOf(change.New));
        queue.AddAll(changed.Count == 0 ? [] : watch.Vms.Where(vm => changed.Overlaps(ForeignAddresses.ClaimsOf(vm))).Select(vm => vm.Key));
    }

    private Task DeleteSliceAsync(ObjectKey vm, CancellationToken token) =>
        slices.DeleteAsync(ServiceManifests.SliceKeyOf(vm), vm.Name, token);

    /// <summary>Reports an obstacle that a user must remove.</summary>
    private async Task<bool> TryAsync(Resource<ProtectedVirtualMachine> vm, string what, Func<Task<Resource<JsonElement>?>> apply)
    {
        string? obstacle;
        try
        {
            obstacle = await apply() is null ? "exists and does not belong to this VM. Delete it, or rename the VM" : null;
        }
        catch (ApiException e) when (!e.IsTransient && e.Kind is not (ApiErrorKind.Conflict or ApiErrorKind.NotFound))
        {
            obstacle = $"is rejected: {e.Message}";
        }

        if (obstacle is not null)
        {
            events.Record(VmWatch.Type.ReferenceTo(vm), EventType.Warning, VmEventReason.ServiceFailed, $"the {what} {obstacle}");
        }

        return obstacle is null;
    }

    private static ResourceType<JsonElement> TypeOf(string group, string plural, string kind) =>
        new(group, "v1", plural, JsonSerializerOptions.Web)
        {
            Kind = kind,
            MaxObjectBytes = MaxObjectBytes,
            MaxTenantBytes = MemoryBudget.HeapBytes / 64,
        };
}
