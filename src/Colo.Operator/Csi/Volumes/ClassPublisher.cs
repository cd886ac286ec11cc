using System.Numerics;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Options;
using Grpc.Core;
using k8s;
using k8s.Models;

namespace Colo.Operator.Csi.Volumes;

/// <summary>Publishes what each StorageClass of the driver offers: its capacity for the scheduler, and its access modes for CDI.</summary>
internal sealed class ClassPublisher(IKubernetes api, StorageWatch watch, DriverVolumes volumes, OperatorOptions options, TimeProvider time)
    : IControllerSource, IReconciler
{
    public const string DriverLabel = "csi.storage.k8s.io/drivername";
    public const string ManagerLabel = "csi.storage.k8s.io/managed-by";
    public const string Manager = "colo-operator";

    /// <summary>Free space changes all the time. Rounding it down to this many bits, by less than 1 %, avoids most writes.</summary>
    private const int SignificantBits = 8;

    /// <summary>After an installation, the first pod waits this long for the capacity of the new agents.</summary>
    private static readonly TimeSpan Interval = TimeSpan.FromSeconds(5);

    private readonly ResourceClient<V1CSIStorageCapacity> capacities = new(api, StorageResources.Capacities, time);
    private readonly ResourceClient<JsonObject> profiles = new(api, StorageResources.StorageProfiles, time);

    public IEnumerable<ControllerDefinition> DefineControllers() => [new(watch.Classes, this) { Synced = watch.Synced }];

    public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
    {
        if (watch.Class(key.Name) is not { IsBeingDeleted: false } storageClass)
        {
            return ReconcileResult.Done;
        }

        // The scheduler ignores the capacity of a class that binds immediately.
        if (options.RunsProvisioner && storageClass.Value.WaitsForFirstConsumer())
        {
            await PublishCapacityAsync(storageClass, token);
        }

        await CompleteStorageProfileAsync(key, token);
        return ReconcileResult.After(Interval);
    }

    /// <summary>One object covers all nodes that run the driver, because a pod may run on a node without room.</summary>
    private async Task PublishCapacityAsync(Resource<V1StorageClass> storageClass, CancellationToken token)
    {
        PlacementCapacity capacity = CapacityOf(storageClass.Value);
        (ByteQuantity total, ByteQuantity largest) = (RoundDown(capacity.TotalBytes), RoundDown(capacity.LargestBytes));
        JsonObject document = new() { ["capacity"] = total.ToString(), ["maximumVolumeSize"] = largest.ToString() };
        ObjectKey key = new(options.Namespace, "colo-" + storageClass.Uid);
        if (await capacities.FindAsync(key, token) is { Value: var published })
        {
            if (published.Capacity?.ToInt64() != total.Bytes || published.MaximumVolumeSize?.ToInt64() != largest.Bytes)
            {
                await capacities.MergePatchAsync(key, document, null, token);
            }

            return;
        }

        // Kubernetes deletes the object with its owner.
        JsonObject owner = new()
        {
            ["apiVersion"] = StorageResources.Classes.ApiVersion,
            ["kind"] = StorageResources.Classes.Kind,
            ["name"] = storageClass.Key.Name,
            ["uid"] = storageClass.Uid,
        };
        document["metadata"] = new JsonObject
        {
            ["name"] = key.Name,
            ["labels"] = new JsonObject
            {
                [DriverLabel] = CsiDriver.Name,
                [ManagerLabel] = Manager,
            },
            ["ownerReferences"] = new JsonArray(owner),
        };
        document["storageClassName"] = storageClass.Key.Name;
        document["nodeTopology"] = new JsonObject
        {
            ["matchExpressions"] = new JsonArray(new JsonObject { ["key"] = CsiDriver.TopologyKey, ["operator"] = "Exists" }),
        };
        await capacities.CreateAsync(key.Namespace, document, token);
    }

    /// <summary>
    /// CDI creates an empty profile for each class of a driver that it does not know. Without CDI there is no profile. Settings of an
    /// administrator stay. The admission policy allows the write only after CDI has named our driver in the profile's status.
    /// </summary>
    private async Task CompleteStorageProfileAsync(ObjectKey key, CancellationToken token)
    {
        if (await profiles.FindAsync(key, token) is not { } profile || profile.Value["spec"]?["claimPropertySets"] is not null
            || (string?)profile.Value["status"]?["provisioner"] != CsiDriver.Name)
        {
            return;
        }

        // CDI takes the first entry that fits. A VM needs ReadWriteMany to migrate.
        JsonObject spec = new()
        {
            ["claimPropertySets"] = new JsonArray(
                PropertySet("ReadWriteMany", "Block"), PropertySet("ReadWriteOnce", "Block"), PropertySet("ReadWriteOnce", "Filesystem")),
            ["cloneStrategy"] = (string?)profile.Value["spec"]?["cloneStrategy"] ?? "csi-clone",
        };
        await profiles.PatchIfUnchangedAsync(profile, new() { ["spec"] = spec }, null, token);
    }

    private PlacementCapacity CapacityOf(V1StorageClass storageClass)
    {
        try
        {
            return volumes.Capacity(VolumeOrder.ParseSpec(storageClass.ParametersOrEmpty(), new(VolumeOrder.MinBytes)));
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.InvalidArgument)
        {
            // Each claim of the class gets an Event with the reason.
            return default;
        }
    }

    private static ByteQuantity RoundDown(long bytes)
    {
        int droppedBits = Math.Max(0, BitOperations.Log2((ulong)bytes) + 1 - SignificantBits);
        return new(bytes >> droppedBits << droppedBits);
    }

    private static JsonObject PropertySet(string accessMode, string volumeMode) =>
        new() { ["accessModes"] = new JsonArray(accessMode), ["volumeMode"] = volumeMode };
}
