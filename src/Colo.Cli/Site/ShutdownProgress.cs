using System.Diagnostics;
using Colo.Cli.Installation;
using Colo.Cli.Installation.Cluster;
using Colo.Contracts;
using Colo.Kubernetes;
using k8s.Models;

namespace Colo.Cli.Site;

/// <summary>Prints the steps of a site's shutdown, and its result. It only reads, because the operator does the work.</summary>
internal sealed class ShutdownProgress(ClusterConnection cluster, SiteClient site, Resource<V1Lease> lease)
{
    public static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(500);

    private readonly long begun = Stopwatch.GetTimestamp();
    private readonly Dictionary<string, string> shown = new(StringComparer.Ordinal);

    /// <summary>The earlier stop of each VM that was seen running. It shows a new stop even if the operator's clock is behind.</summary>
    private readonly Dictionary<string, VmStop?> earlierStops = new(StringComparer.Ordinal);
    private DateTimeOffset startTime = CreationOf(lease);
    private IReadOnlyList<ProtectedVirtualMachine> vms = [];
    private IReadOnlyList<ListedVolume>? volumes;
    private HashSet<(string Namespace, string Name)>? ownVolumes;
    private bool isConfirmed;

    /// <returns>True if waiting longer would improve nothing.</returns>
    public async Task<bool> PollAsync(CancellationToken token)
    {
        IReadOnlyList<Resource<V1Lease>> shutdowns = await site.ListAsync(token);
        Resource<V1Lease> own = shutdowns.FirstOrDefault(each => each.Uid == lease.Uid)
            ?? throw new CommandException(ExitCode.Failed, "the shutdown has been called off");
        isConfirmed = !string.IsNullOrEmpty(own.Value.Spec?.HolderIdentity);

        // A repeated command also reports the guests that the first one has stopped.
        startTime = shutdowns.Min(CreationOf);
        ownVolumes ??= [.. (await ListVolumesAsync(token)).Select(volume => (volume.Namespace, volume.Name))];
        vms = [.. (await new VmClient(cluster).ListWholeAsync(@namespace: null, token)).Where(IsOwn)];
        foreach (ProtectedVirtualMachine vm in vms.OrderBy(vm => Runs(vm)).ThenBy(NameOf, StringComparer.Ordinal))
        {
            if (Runs(vm))
            {
                earlierStops.TryAdd(NameOf(vm), vm.Status!.Record.LastStop);
            }

            if (StepOf(vm) is { } step && shown.GetValueOrDefault(NameOf(vm)) != step)
            {
                Console.WriteLine($"[{Stopwatch.GetElapsedTime(begun).TotalSeconds,3:0}s] {NameOf(vm)}: {Printable.Of(step)}");
                shown[NameOf(vm)] = step;
            }
        }

        if (!isConfirmed || vms.Any(Runs))
        {
            return false;
        }

        volumes = await ListVolumesAsync(token);
        return !volumes.Any(volume => (IsBehind(volume) && IsCatchingUp(volume.Status)) || HasGuest(volume));
    }

    /// <returns>The exit code.</returns>
    public int Conclude(Duration resumeAfter)
    {
        if (!isConfirmed)
        {
            throw new CommandException(
                ExitCode.NotRunning,
                $"no operator has begun the shutdown. One that starts will still do that, unless you run `{CalledAs.Command} site start`");
        }

        string[] running = [.. vms.Where(Runs).Select(NameOf)];
        string[] forced = [.. vms.Where(vm => !Runs(vm) && StopOf(vm) is { IsForced: true }).Select(NameOf)];
        ListedVolume[] behind = [.. (volumes ?? []).Where(IsBehind)];
        foreach (ListedVolume volume in behind)
        {
            string reason = MissingCopies.ReasonOf(volume.Status);
            Console.WriteLine($"The volume {volume.Namespace}/{volume.Name} is not in sync: {Printable.Of(reason)}");
        }

        if (forced.Length > 0)
        {
            Console.WriteLine($"These guests lost power before they had shut down: {string.Join(", ", forced)}");
        }

        if (running.Length > 0 || volumes is null)
        {
            throw new CommandException(
                ExitCode.TimedOut,
                running.Length > 0
                    ? $"the deadline has passed, and these VMs still run: {string.Join(", ", running)}. The shutdown continues"
                    : "the deadline has passed. All VMs are off, but the volumes could not be read");
        }

        int stopped = vms.Count(vm => StopOf(vm) is { IsForced: false });
        Console.WriteLine(
            $"The site is shut down. Guests that shut down cleanly: {stopped} of {stopped + forced.Length}. "
            + $"Volumes in sync: {volumes.Count - behind.Length} of {volumes.Count}.");
        Console.WriteLine($"You can switch the nodes off. If they stay on, the VMs boot again {resumeAfter} after the deadline.");
        return forced.Length + behind.Length > 0 ? ExitCode.NotClean : ExitCode.Ok;
    }

    private async Task<ListedVolume[]> ListVolumesAsync(CancellationToken token) =>
        [.. (await new VolumeClient(cluster).ListAsync(@namespace: null, token)).Where(volume => site.Has(volume.Status.CurrentPrimary))];

    private bool IsOwn(ProtectedVirtualMachine vm) => site.Has(vm.Status?.Record.Primary?.Node)
        || vm.Status?.Record.Machine?.OwnDisks.Any(disk => ownVolumes!.Contains((vm.Metadata.Namespace, disk.Volume))) == true;

    private static DateTimeOffset CreationOf(Resource<V1Lease> lease) => new(lease.Metadata.CreationTimestamp!.Value.ToUniversalTime());

    private static string NameOf(ProtectedVirtualMachine vm) => $"{vm.Metadata.Namespace}/{vm.Metadata.Name}";

    private static bool Runs(ProtectedVirtualMachine vm) => (vm.Status?.Record.Primary ?? vm.Status?.Record.Secondary) is not null;

    /// <summary>A volume that has never served has nothing to lose.</summary>
    private static bool IsBehind(ListedVolume volume) =>
        volume is { Status.Initialized: true, Volume.Spec.Replicas: var wanted } && 1 + volume.Status.Candidates().Count() < wanted;

    /// <summary>A copy whose node is offline does not catch up, and the wait would drain the battery.</summary>
    private static bool IsCatchingUp(ReplicatedVolumeStatus status)
    {
        return Works(status.CurrentPrimary)
            && status.Secondaries().Any(copy => copy.State is SecondaryState.Stale or SecondaryState.Syncing && Works(copy.Node));

        bool Works(string node) => status.Replicas.Any(replica => replica.Node == node && replica is { Online: true, Error: null });
    }

    /// <summary>The QEMU of a guest that was powered off may still write.</summary>
    private bool HasGuest(ListedVolume volume) => volume.Status.GuestConnected == true
        && volume.Status.Replicas.All(replica => replica.Online)
        && vms.Any(vm => vm.Metadata.Namespace == volume.Namespace && StopOf(vm) is { IsForced: true }
            && vm.Status!.Record.Machine?.OwnDisks.Any(disk => disk.Volume == volume.Name) == true);

    private VmStop? StopOf(ProtectedVirtualMachine vm) => vm.Status?.Record.LastStop is { } stop
        && (earlierStops.TryGetValue(NameOf(vm), out VmStop? earlier) ? stop != earlier : stop.Time >= startTime)
        ? stop
        : null;

    private string? StepOf(ProtectedVirtualMachine vm) =>
        Runs(vm) ? vm.Status!.Record.ShutdownTime is null ? null : "shutting down"
        : StopOf(vm) is not { } stop ? null
        : stop.IsForced ? stop.Reason
        : "has shut down";
}
