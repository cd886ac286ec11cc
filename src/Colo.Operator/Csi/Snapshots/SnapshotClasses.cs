using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Csi;
using Colo.Kubernetes;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>
/// Creates the chart's snapshot classes if their CRDs have appeared after the chart. It adds none beside another class of the driver,
/// because two defaults would make snapshots fail. It never changes a class.
/// </summary>
internal sealed class SnapshotClasses(IKubernetes api, ServedTypes served, OperatorOptions options, TimeProvider time) : IControllerSource
{
    private static readonly TimeSpan MissingPoll = TimeSpan.FromSeconds(5), PresentPoll = TimeSpan.FromSeconds(30);

    /// <summary>Helm deletes an unwanted class before it has ended the operator that still wants it.</summary>
    private static readonly TimeSpan RolloutTime = TimeSpan.FromMinutes(5);

    public IEnumerable<ControllerDefinition> DefineControllers() => options.SnapshotClass.Name.Length == 0 ? [] :
    [
        Define([SnapshotResources.Classes]),
        Define([.. SnapshotResources.GroupVersions.Select(SnapshotResources.GroupClasses)]),
    ];

    private ControllerDefinition Define(ResourceType<SnapshotClass>[] versions) =>
        ControllerDefinition.OfPasses(versions[0].Kind!.ToLowerInvariant(), new Pass(this, versions), PresentPoll);

    /// <param name="seenAt">When the driver last had a class. Null if it has had none since the CRD exists.</param>
    /// <returns>The new value of <paramref name="seenAt"/>.</returns>
    private async Task<long?> EnsureAsync(ResourceType<SnapshotClass>[] versions, long? seenAt, CancellationToken token)
    {
        if (await served.FindAsync(versions, token) is not { } type)
        {
            return null;
        }

        ResourceClient<SnapshotClass> classes = new(api, type, time);
        ResourceList<SnapshotClass> found = await classes.SelectAsync(
            new(), one => one.Value.Driver == CsiDriver.Name || one.Key.Name == options.SnapshotClass.Name, token);
        if (found.Items.Count == 0)
        {
            if (seenAt is { } last && time.GetElapsedTime(last) < RolloutTime)
            {
                return seenAt;
            }

            await classes.CreateAsync(inNamespace: null, DocumentOf(type), token);
        }

        return time.GetTimestamp();
    }

    /// <summary>Helm adopts an object with these marks. With the release's other labels, GitOps tools would prune it.</summary>
    private JsonObject DocumentOf(ResourceType<SnapshotClass> type)
    {
        SnapshotClassOptions wanted = options.SnapshotClass;
        JsonObject annotations = [], labels = [];
        if (wanted.IsDefault)
        {
            annotations[$"{type.Group.Split('.')[0]}.storage.kubernetes.io/is-default-class"] = "true";
        }

        if (wanted.Release.Length > 0)
        {
            labels["app.kubernetes.io/managed-by"] = "Helm";
            annotations["meta.helm.sh/release-name"] = wanted.Release;
            annotations["meta.helm.sh/release-namespace"] = options.Namespace;
        }

        return new()
        {
            ["metadata"] = new JsonObject { ["name"] = wanted.Name, ["labels"] = labels, ["annotations"] = annotations },
            ["driver"] = CsiDriver.Name,
            ["deletionPolicy"] = wanted.Retain ? "Retain" : "Delete",
            ["parameters"] = wanted.Parameters.Count > 0 ? JsonSerializer.SerializeToNode(wanted.Parameters) : null,
        };
    }

    private sealed class Pass(SnapshotClasses owner, ResourceType<SnapshotClass>[] versions) : IReconciler
    {
        private long? seenAt;

        public async ValueTask<ReconcileResult> ReconcileAsync(ObjectKey key, CancellationToken token)
        {
            seenAt = await owner.EnsureAsync(versions, seenAt, token);
            return ReconcileResult.After(seenAt is null ? MissingPoll : PresentPoll);
        }
    }
}
