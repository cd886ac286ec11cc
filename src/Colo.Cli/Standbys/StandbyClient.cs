using System.CommandLine;
using System.Text.Json.Nodes;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Standbys;

/// <summary>Finds the Standby that a command means, reads it again, and annotates it.</summary>
internal sealed class StandbyClient(ClusterConnection cluster)
{
    private readonly ResourceClient<Standby> standbys = cluster.Of(Type);

    /// <summary>Not a field, so that --help does not load the JSON serializer.</summary>
    public static ResourceType<Standby> Type =>
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, Standby.Plural, VolumeDocument.JsonOptions);

    public static Argument<string?> NameArgument() =>
        new("standby") { Description = "The Standby's name (optional if there is only one)", Arity = ArgumentArity.ZeroOrOne };

    /// <param name="name">Null means the only Standby.</param>
    /// <param name="operatorNamespace">Null: all installations.</param>
    public async Task<Standby> FindAsync(string? name, string? operatorNamespace, CancellationToken token)
    {
        ResourceList<Standby> list = await cluster.ListIfServedAsync(Type, new() { Namespace = operatorNamespace }, token)
            ?? throw new CommandException(
                ExitCode.NotRunning, $"the cluster does not have the {Standby.KindName} CRD. Install or upgrade the chart colo-operator");

        // A tenant may be able to create a Standby, but no ColoNode beside it.
        IReadOnlyList<Resource<ColoNode>> nodes = await cluster.TryListAsync(NodeClient.Type, new(), token) ?? [];
        ObjectKey[] named = [.. list.Items.Select(item => item.Key).Concat(list.Unreadable.Select(item => item.Key))
            .Where(key => name is null || key.Name == name)];
        ObjectKey[] counted = [.. named.Where(key => nodes.Count == 0 || nodes.Any(node => node.Key.Namespace == key.Namespace))];
        if (counted is [var only])
        {
            return list.Items.FirstOrDefault(item => item.Key == only)?.Value
                ?? throw new CommandException(ExitCode.Failed, $"this version of coloctl cannot read the Standby {only}");
        }

        string quoted = name is null ? "" : $" '{name}'", place = operatorNamespace is null ? "the cluster" : $"'{operatorNamespace}'";
        throw new CommandException(ExitCode.Usage, (counted, named) switch
        {
            ([], []) => $"there is no Standby{quoted} in {place}. Create one in the operator's namespace",
            ([], [var stray, ..]) => $"the Standby {stray} is ignored, because it is not in the operator's namespace",
            _ => $"there are several Standbys: {string.Join(", ", counted)}. "
                + (counted.DistinctBy(key => key.Name).Count() == 1 ? "Choose one with --operator-namespace" : "Name one"),
        });
    }

    public async Task<Standby> ReadAgainAsync(Standby standby, CancellationToken token) =>
        await ClusterFault.ExplainedAsync(cluster, () => standbys.FindAsync(KeyOf(standby), token)) is { } found
        && found.Uid == standby.Metadata.Uid
            ? found.Value
            : throw Deleted(standby);

    /// <summary>Never changes a recreated Standby of the same name.</summary>
    public Task AnnotateAsync(Standby standby, string annotation, string value, CancellationToken token)
    {
        JsonObject metadata = new() { ["uid"] = standby.Metadata.Uid, ["annotations"] = new JsonObject { [annotation] = value } };
        return ClusterFault.ExplainedAsync(
            cluster,
            () => standbys.MergePatchAsync(KeyOf(standby), new JsonObject { ["metadata"] = metadata }, subresource: null, token),
            e => e.Kind is ApiErrorKind.NotFound or ApiErrorKind.Conflict ? Deleted(standby) : null);
    }

    private static ObjectKey KeyOf(Standby standby) => new(standby.Metadata.Namespace, standby.Metadata.Name);

    private static CommandException Deleted(Standby standby) => new(ExitCode.Failed, $"the Standby {KeyOf(standby)} was deleted meanwhile");
}
