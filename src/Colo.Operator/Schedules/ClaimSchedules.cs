using Colo.Contracts;
using Colo.Kubernetes;
using Colo.Operator.Cluster;
using Colo.Operator.Csi.Snapshots;
using Colo.Operator.Csi.Volumes;
using Colo.Operator.Options;
using k8s;

namespace Colo.Operator.Schedules;

/// <summary>Selects the claims of a schedule, and decides whether it takes their snapshots through VolumeSnapshots.</summary>
internal sealed class ClaimSchedules(
    IKubernetes api, ServedTypes served, StorageWatch storage, DriverVolumes driver, DriverSnapshots snapshots, SnapshotWatch watch,
    OperatorOptions options, TimeProvider time)
{
    private readonly ResourceClient<Claim> claims =
        new(api, StorageResources.Claims with { Omitted = [.. ResourceTypes.UserMetadata.Where(m => m != "metadata.labels")] }, time);

    public Task Synced => storage.Synced;

    /// <returns>Null if the cluster lacks the API, or if the schedule has its own settings, which no VolumeSnapshot can carry.</returns>
    public async Task<ResourceType<StandardSnapshot>?> FindApiAsync(ScheduleSpec spec, CancellationToken token) => HasOwnSettings(spec)
        ? null
        : await served.FindAsync(
            spec.Group ? SnapshotResources.GroupVersions.Select(SnapshotResources.GroupSnapshots) : [SnapshotResources.Snapshots], token);

    /// <param name="type">From <see cref="FindApiAsync"/>.</param>
    /// <returns>Null if the schedule needs a class. Without it, a backup that the class asks for would silently be missing.</returns>
    public IScheduledSnapshots? Open(Resource<SnapshotSchedule> schedule, ResourceType<StandardSnapshot>? type, DateTimeOffset now)
    {
        ScheduleSpec spec = schedule.Value.Spec;
        ScheduledClaims direct = new(schedule, watch, snapshots, storage);
        bool needsClass = spec.ClassName is not null || options.SnapshotClass is { IsDefault: true, Parameters.Count: > 0 };
        return type is not null ? new ScheduledSnapshots(new(api, type, time), schedule, watch, direct, now)
            : HasOwnSettings(spec) || !needsClass ? direct
            : null;
    }

    /// <summary>Returns the claim with the lowest limit of snapshots, if the schedule will leave no room there for a run.</summary>
    public async Task<(string Claim, int MaxCount)?> ExceededLimitAsync(
        ScheduleInput input, SortedDictionary<string, string> volumes, ResourceType<StandardSnapshot>? type, CancellationToken token)
    {
        if (input.Spec.KeepLocal == false || input.Claims.MinBy(LimitOf) is not { } claim
            || !RetentionForecast.Reaches(LimitOf(claim), input.Spec.Keep, input.Timetable))
        {
            return null;
        }

        Resource<SnapshotClass>? named = null;
        if (type is not null && input.Spec.ClassName is { } className)
        {
            ResourceType<SnapshotClass> kind = input.Spec.Group ? SnapshotResources.GroupClasses(type.Version) : SnapshotResources.Classes;
            named = await new ResourceClient<SnapshotClass>(api, kind, time).FindAsync(new("", className), token);
        }

        return bool.TryParse(named?.Value.Parameters?.GetValueOrDefault("keepLocal"), out bool keepsLocal) && !keepsLocal
            ? null
            : (claim, LimitOf(claim));

        int LimitOf(string name) =>
            (driver.Cached(storage.PersistentVolume(volumes[name])?.Value.VolumeName() ?? "")?.Value.Spec.Snapshots ?? new()).MaxCount;
    }

    /// <summary>Returns the names of the selected claims, each with its PersistentVolume.</summary>
    public async Task<SortedDictionary<string, string>> SelectAsync(Resource<SnapshotSchedule> schedule, CancellationToken token) => new(
        (await claims.SelectAsync(
            new() { Namespace = schedule.Key.Namespace },
            claim => claim is { IsBeingDeleted: false, Value.Status.Phase: "Bound" }
                && storage.PersistentVolume(claim.Value.Spec.VolumeName)?.Value.VolumeName() is { } volume
                && driver.Cached(volume)?.Holder() is null
                && LabelSelectors.Selects(schedule.Value.Spec.Selector, claim.Metadata.Labels),
            token)).Items
            .ToDictionary(claim => claim.Key.Name, claim => claim.Value.Spec.VolumeName, StringComparer.Ordinal),
        StringComparer.Ordinal);

    /// <summary>The rights policy of the chart has the same condition.</summary>
    private static bool HasOwnSettings(ScheduleSpec spec) => spec is not { BackupTarget: null, Freeze: null };
}
