using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Operator.Vms.Disks;

/// <summary>Carries out the <see cref="DiskPlan"/>s of one VM. It never deletes a volume. Not thread-safe.</summary>
internal sealed class DiskProvisioner(
    ResourceClient<ProtectedVirtualMachine> vms, ResourceClient<ReplicatedVolume> volumes, TimeProvider time)
{
    /// <summary>A failover reconciles several times a second, and must not wait for a failing request each time.</summary>
    private static readonly TimeSpan RetryDelay = TimeSpan.FromSeconds(10);

    private readonly Dictionary<string, (string Message, long At)> failures = new(StringComparer.Ordinal);
    private readonly List<string> warnings = [];
    private IReadOnlyList<string> reported = [];

    /// <summary>Why the VM must not boot yet, or null.</summary>
    public VmReason? Obstacle { get; private set; }

    /// <summary>Returns each warning once for as long as it applies.</summary>
    public IReadOnlyList<VolumeEvent> TakeEvents()
    {
        string[] added = [.. warnings.Except(reported, StringComparer.Ordinal)];
        reported = [.. warnings];
        return [.. added.Select(warning => new VolumeEvent(VmEventReason.DiskNotApplied, warning, IsWarning: true))];
    }

    /// <returns>The VM, in a newer version if it was annotated.</returns>
    public async Task<Resource<ProtectedVirtualMachine>> EnsureAsync(
        Resource<ProtectedVirtualMachine> vm, IVmHost host, CancellationToken token)
    {
        Obstacle = null;
        warnings.Clear();
        Dictionary<string, string> used = new(StringComparer.Ordinal);
        foreach (VmDiskSpec disk in vm.Value.Spec.AllDisks)
        {
            string name = vm.Value.VolumeNameOf(disk);
            ReplicatedVolume? volume = host.FindVolume(name);
            DiskPlan plan = DiskPlan.Of(vm.Value, disk, volume, host.FindVolume(vm.Value.VolumeNames().First()));
            VmReason? obstacle = plan.Obstacle;
            if (plan is not { Create: null, Update: null })
            {
                string? failure = host.OtherUserOf(name) is { } owner && !VmWatch.RunsWith(vm.Value, name)
                    ? $"it belongs to the VM {owner}"
                    : await TryAsync(name, () => WriteAsync(plan, volume, token));
                if (failure is not null)
                {
                    // A volume that cannot be changed still serves.
                    obstacle = volume is null ? new(VmStatusReason.VolumeRefused, $"the volume {name} cannot be created: {failure}") : null;
                    warnings.Add($"The volume {name} cannot be {(volume is null ? "created" : "changed")}: {failure}");
                }
            }

            Obstacle ??= obstacle;
            warnings.AddRange(plan.Warning is { } warning ? [warning] : []);
            if (plan.IsUsed)
            {
                used[VmVolumes.UsedPrefix + disk.Name] = name;
            }
        }

        if (await TryAsync(VmVolumes.UsedPrefix, async () => vm = await AnnotateAsync(vm, used, token)) is { } refusal)
        {
            warnings.Add($"The VM cannot be annotated with its volumes: {refusal}");
        }

        return vm;
    }

    /// <returns>Why the request has failed, now or a short time ago. Otherwise null.</returns>
    private async Task<string?> TryAsync(string subject, Func<Task> request)
    {
        if (failures.TryGetValue(subject, out (string Message, long At) last) && time.GetElapsedTime(last.At) < RetryDelay)
        {
            return last.Message;
        }

        try
        {
            failures.Remove(subject);
            await request();
            return null;
        }
        catch (ApiException e) when (e.Kind is ApiErrorKind.AlreadyExists or ApiErrorKind.Conflict)
        {
            // The cache is behind. Its update causes another reconcile.
            return null;
        }
        catch (ApiException e)
        {
            failures[subject] = (e.Message, time.GetTimestamp());
            return e.Message;
        }
    }

    private Task<Resource<ReplicatedVolume>> WriteAsync(DiskPlan plan, ReplicatedVolume? seen, CancellationToken token) => seen is null
        ? volumes.CreateAsync(plan.Create!.Metadata.Namespace, ToJson(plan.Create), token)
        : volumes.JsonPatchAsync(
            new(seen.Metadata.Namespace, seen.Metadata.Name),
            [
                Set("/metadata/resourceVersion", seen.Metadata.ResourceVersion),
                Set("/spec/size", plan.Update!.Size),
                Set("/spec/replicas", plan.Update.Replicas),
                Set("/spec/limits", plan.Update.Limits),
                Set("/spec/source", plan.Update.Source),
            ],
            subresource: null, token);

    private async Task<Resource<ProtectedVirtualMachine>> AnnotateAsync(
        Resource<ProtectedVirtualMachine> vm, Dictionary<string, string> used, CancellationToken token)
    {
        IReadOnlyDictionary<string, string>? present = vm.Value.Metadata.Annotations;
        JsonObject changes = new(
            from key in used.Keys.Union(present?.Keys ?? [], StringComparer.Ordinal)
            where key.StartsWith(VmVolumes.UsedPrefix, StringComparison.Ordinal)
            where used.GetValueOrDefault(key) != present?.GetValueOrDefault(key)
            select KeyValuePair.Create(key, (JsonNode?)used.GetValueOrDefault(key)));
        return changes.Count == 0 ? vm : await vms.PatchMetadataIfUnchangedAsync(vm, "annotations", changes, subresource: null, token);
    }

    private static JsonObject Set<T>(string path, T value) => new() { ["op"] = "add", ["path"] = path, ["value"] = ToJson(value) };

    private static JsonNode ToJson<T>(T value) => JsonSerializer.SerializeToNode(value, VolumeDocument.JsonOptions)!;
}
