using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

internal sealed class VmClient(ClusterConnection cluster) : IVms
{
    private static readonly ResourceType<ProtectedVirtualMachine> Type =
        new(ReplicatedVolume.Group, ReplicatedVolume.Version, ProtectedVirtualMachine.Plural, VolumeDocument.JsonOptions)
        {
            Kind = ProtectedVirtualMachine.KindName,
        };

    private readonly ResourceClient<ProtectedVirtualMachine> resources = cluster.Of(Type);

    public async Task<ProtectedVirtualMachine> GetAsync(string? name, CancellationToken token) =>
        string.IsNullOrEmpty(name) || name.Contains('/', StringComparison.Ordinal)
            ? throw new CommandException(ExitCode.Usage, $"'{name}' is not a valid name of a VM")
        : await FindAsync(name, token)
            ?? throw new CommandException(ExitCode.Usage, $"no VM '{name}' in namespace '{cluster.Namespace}'");

    public Task<ProtectedVirtualMachine?> FindAsync(string name, CancellationToken token) =>
        FindAsync(new ObjectKey(cluster.Namespace, name), token);

    public async Task<ProtectedVirtualMachine?> FindAsync(ObjectKey key, CancellationToken token) =>
        (await ExplainedAsync(() => resources.FindAsync(key, token)))?.Value;

    public async Task<ProtectedVirtualMachine> CreateAsync(ProtectedVirtualMachine vm, CancellationToken token) => (await ExplainedAsync(
        () => resources.CreateAsync(cluster.Namespace, JsonSerializer.SerializeToNode(vm, VolumeDocument.JsonOptions)!, token))).Value;

    public Task DeleteAsync(ProtectedVirtualMachine vm, CancellationToken token) =>
        ExplainedAsync(() => resources.DeleteAsync(new(cluster.Namespace, vm.Metadata.Name), vm.Metadata.Uid, token));

    /// <summary>Unlike a merge, this also removes the fields that the new spec lacks.</summary>
    public async Task<ProtectedVirtualMachine> ReplaceSpecAsync(
        ProtectedVirtualMachine vm, VmSpec spec, bool isDry, CancellationToken token)
    {
        JsonNode? value = JsonSerializer.SerializeToNode(spec, VolumeDocument.JsonOptions);
        JsonArray patch =
        [
            new JsonObject { ["op"] = "test", ["path"] = "/metadata/uid", ["value"] = vm.Metadata.Uid },
            new JsonObject { ["op"] = "add", ["path"] = "/spec", ["value"] = value },
        ];
        ObjectKey key = new(vm.Metadata.Namespace, vm.Metadata.Name);
        return (await ExplainedAsync(
            () => isDry ? resources.DryRunAsync(key, patch, token) : resources.JsonPatchAsync(key, patch, subresource: null, token))).Value;
    }

    /// <summary>The VMs of all namespaces, or of the current one if the user may list only those.</summary>
    public async Task<IEnumerable<ProtectedVirtualMachine>> ListVisibleAsync(CancellationToken token) =>
        (await cluster.TryListAsync(Type, new(), token) ?? await cluster.TryListAsync(Type, new() { Namespace = cluster.Namespace }, token)
            ?? []).Select(vm => vm.Value);

    public async Task<IReadOnlyList<ProtectedVirtualMachine>> ListAsync(string? @namespace, CancellationToken token)
    {
        ResourceList<ProtectedVirtualMachine> list =
            await ExplainedAsync(() => resources.ListAsync(new() { Namespace = @namespace }, token));
        foreach (UnreadableObject vm in list.Unreadable)
        {
            Console.Error.WriteLine($"{vm.Key} is not shown, because this version of coloctl cannot read it");
        }

        return [.. list.Items.Select(item => item.Value)];
    }

    public async Task<IReadOnlyList<ProtectedVirtualMachine>> ListWholeAsync(string? @namespace, CancellationToken token) =>
        await cluster.ListIfServedAsync(Type, new() { Namespace = @namespace }, token) switch
        {
            null => [],
            { Unreadable: [var vm, ..] } =>
                throw new CommandException(ExitCode.Failed, $"this version of coloctl cannot read the VM {vm.Key}"),
            var list => [.. list.Items.Select(item => item.Value)],
        };

    public async Task<ProtectedVirtualMachine> PatchAsync(ProtectedVirtualMachine vm, JsonObject mergePatch, CancellationToken token)
    {
        (mergePatch["metadata"] ??= new JsonObject())["uid"] = vm.Metadata.Uid;
        ObjectKey key = new(vm.Metadata.Namespace, vm.Metadata.Name);

        // A list is replaced as a whole, which would undo another user's change of it.
        bool replacesList = mergePatch["spec"]?.AsObject().Any(field => field.Value is JsonArray) == true;
        for (ProtectedVirtualMachine seen = vm; seen.Metadata.Generation == vm.Metadata.Generation && seen.Metadata.Uid == vm.Metadata.Uid;)
        {
            if (replacesList)
            {
                mergePatch["metadata"]!["resourceVersion"] = seen.Metadata.ResourceVersion;
            }

            try
            {
                return (await ExplainedAsync(() => resources.MergePatchAsync(key, mergePatch, subresource: null, token))).Value;
            }
            catch (CommandException e) when (replacesList && e.InnerException is ApiException { Kind: ApiErrorKind.Conflict })
            {
                seen = await GetAsync(vm.Metadata.Name, token);
            }
        }

        throw new CommandException(ExitCode.Failed, $"the spec of {vm.Metadata.Name} was just changed. Look at it, and repeat the command");
    }

    public Task<IReadOnlyList<RecordedEvent>> EventsAsync(string @namespace, string name, CancellationToken token) =>
        new VolumeClient(cluster).EventsAsync(ProtectedVirtualMachine.KindName, @namespace, name, token);

    public Task<Stream> ConnectAsync(string @namespace, string name, VmChannel channel, CancellationToken token) =>
        ClusterSessions.OpenAsync(cluster, VmAccessApi.PathOf(@namespace, name, channel), token);

    private Task<T> ExplainedAsync<T>(Func<Task<T>> call) => ClusterFault.ExplainedAsync(cluster, call, e => e.Kind switch
    {
        ApiErrorKind.NotFound => new(
            ExitCode.NotRunning, $"the cluster does not have the {Type.Kind} CRD. Install the chart colo-operator with vm.enabled=true"),
        ApiErrorKind.Conflict => new(ExitCode.Failed, $"the VM was just recreated: {e.Message}", e),
        _ => null,
    });
}
