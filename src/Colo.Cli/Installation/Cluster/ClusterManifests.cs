using System.Diagnostics;
using System.Text.Json;
using System.Text.Json.Nodes;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Control;
using Colo.Kubernetes;

namespace Colo.Cli.Installation.Cluster;

internal sealed class ClusterManifests(ClusterConnection cluster) : IManifests
{
    /// <summary>The operator first has to see the VM and all its volumes.</summary>
    private static readonly TimeSpan PlacementTime = TimeSpan.FromSeconds(5);

    private readonly VmClient vms = new(cluster);
    private readonly ClusterObjects volumeObjects =
        new(cluster, ReplicatedVolume.Group, ReplicatedVolume.Plural, ReplicatedVolume.KindName, ReplicatedVolume.Version);

    public async Task<ReplicatedVolume?> FindVolumeAsync(string @namespace, string name, CancellationToken token) =>
        (await cluster.Volumes.FindAsync(@namespace, name, token))?.Volume;

    public Task<ProtectedVirtualMachine?> FindVmAsync(string name, CancellationToken token) => vms.FindAsync(name, token);

    public async Task<string?> ObstacleAsync(ProtectedVirtualMachine vm, CancellationToken token) =>
        vm.Spec.CloudInit?.SecretName is { } secret
        && await new ClusterObjects(cluster, "", "secrets", "Secret").FindAsync(new(cluster.Namespace, secret), token) is null
            ? $"the VM needs the Secret {secret}, which a snapshot does not hold. Create it first"
            : RestoredVms.MacConflict(vm, vm.Spec.Networks.All(n => n.IsPodNetwork) ? [] : await vms.ListVisibleAsync(token));

    public async Task CreateAsync(IReadOnlyList<ReplicatedVolume> volumes, CancellationToken token)
    {
        foreach (ReplicatedVolume volume in volumes)
        {
            (string space, string name) = (volume.Metadata.Namespace, volume.Metadata.Name);
            JsonObject document = JsonSerializer.SerializeToNode(volume, VolumeDocument.JsonOptions)!.AsObject();
            await (await cluster.Volumes.FindAsync(space, name, token) is null
                ? new VolumeClient(cluster).CreateAsync(space, document, token)
                : throw SnapshotNames.VolumeExists(name));
        }
    }

    /// <summary>The VM comes first, so that its volumes get the same two nodes. If one is refused or has no room, nothing stays.</summary>
    public async Task<ProtectedVirtualMachine> CreateAsync(
        ProtectedVirtualMachine vm, IReadOnlyList<ReplicatedVolume> missing, IReadOnlyList<SecretManifest> secrets, TimeSpan timeout,
        CancellationToken token)
    {
        ProtectedVirtualMachine stored = vm.Metadata.Uid is null ? await vms.CreateAsync(vm, token) : vm;
        List<ObjectKey> created = [];
        try
        {
            await RequireBridgesAsync(stored, timeout, token);
            foreach (ReplicatedVolume volume in missing)
            {
                await CreateAsync([volume], token);
                created.Add(new(cluster.Namespace, volume.Metadata.Name));
            }

            await RequireRoomAsync(created, timeout, token);
            return stored;
        }
        catch (CommandException e) when (e.Code != ExitCode.NotRunning && vm.Metadata.Uid is null)
        {
            await vms.DeleteAsync(stored, token);
            foreach (ObjectKey key in created)
            {
                await (await volumeObjects.FindAsync(key, token) is { } found ? DeleteDiskAsync(found, token) : Task.CompletedTask);
            }

            throw;
        }
    }

    public Task<ProtectedVirtualMachine> ReplaceSpecAsync(ProtectedVirtualMachine vm, VmSpec spec, bool isDry, CancellationToken token) =>
        vms.ReplaceSpecAsync(vm, spec, isDry, token);

    /// <summary>Only the operator knows which bridges the cluster offers.</summary>
    private async Task RequireBridgesAsync(ProtectedVirtualMachine vm, TimeSpan timeout, CancellationToken token)
    {
        VmStatus? status = vm.Spec.Networks.All(network => network.Bridge is null)
            ? null
            : await cluster.UntilAsync(async () => (await vms.GetAsync(vm.Metadata.Name, token)).Status, timeout, token);
        if (status?.Conditions.FirstOrDefault(c => c.Reason == VmStatusReason.BridgeNotAllowed) is { } refusal)
        {
            throw new CommandException(ExitCode.Failed, Printable.Of($"the VM could not boot: {refusal.Message}"));
        }
    }

    /// <summary>Only the first volume shows why, because the others wait for its nodes.</summary>
    private async Task RequireRoomAsync(List<ObjectKey> volumes, TimeSpan timeout, CancellationToken token)
    {
        long start = Stopwatch.GetTimestamp();
        await cluster.UntilAsync(LookAsync, timeout, token);

        async Task<ReplicatedVolumeStatus?[]?> LookAsync()
        {
            ReplicatedVolumeStatus?[] statuses = await Task.WhenAll(volumes.Select(key => cluster.Volumes.StatusOfAsync(key, token)));
            if (statuses.All(status => status!.CurrentPrimary.Length > 0))
            {
                return statuses;
            }

            bool isRefused = statuses.All(status => status!.Conditions.Any(c => c.Reason == UnappliedSpec.NoPlacement));
            return isRefused && Stopwatch.GetElapsedTime(start) > PlacementTime
                ? throw new CommandException(ExitCode.Failed, $"the volume {volumes[0].Name} cannot be placed: {statuses[0]!.Message}")
                : null;
        }
    }

    /// <summary>Deletes a volume right after its VM. The admission policy refuses that until its cache shows the VM's deletion.</summary>
    private async Task DeleteDiskAsync(Resource<JsonObject> found, CancellationToken token)
    {
        const int Attempts = 10;
        for (int attempt = 1; ; attempt++)
        {
            try
            {
                await volumeObjects.DeleteAsync(found, token);
                return;
            }
            catch (CommandException e) when (e.InnerException is ApiException { Kind: ApiErrorKind.Forbidden } && attempt < Attempts)
            {
                await Task.Delay(TimeSpan.FromMilliseconds(250), token);
            }
        }
    }
}
