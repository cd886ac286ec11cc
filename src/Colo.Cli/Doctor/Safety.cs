using System.Text.Json.Serialization;
using Colo.Contracts;

namespace Colo.Cli.Doctor;

/// <summary>The rule by which the doctor and the web page judge safety. An unreadable fact makes its checks NotChecked.</summary>
internal sealed record Safety(
    Reading<Safety.Volume[]> Volumes, Reading<Safety.Vm[]> Vms, Reading<SnapshotSchedule[]> Schedules,
    Reading<ReplicatedVolumeSnapshot[]> Snapshots, Reading<Standby[]> Standbys)
{
    public string? OperatorNamespace { get; init; }

    /// <summary>False if the statuses may be outdated.</summary>
    public Func<bool> OperatorRuns { get; init; } = () => true;

    public string HowToBackUp { get; init; } =
        $"Run `{CalledAs.Command} snapshot create VOLUME --backup-target TARGET`, or wait for a SnapshotSchedule with that target.";

    /// <summary>Omits most of the spec, so that one tenant's invalid spec does not prevent the checks.</summary>
    public sealed record Volume(ObjectMetadata Metadata, ReplicatedVolumeStatus? Status = null, Sharing? Spec = null)
    {
        /// <summary>Its name in messages.</summary>
        [JsonIgnore]
        public string Label { get => field ?? $"{Metadata.Namespace}/{Metadata.Name}"; init; }
    }

    public sealed record Sharing(bool? ReadOnly = null);

    public sealed record Vm(ObjectMetadata Metadata, VmStatus? Status = null);

    /// <param name="certificates">The results of <see cref="AgentChecks.Expiry"/>, which only the pods can give.</param>
    public Finding[] Judge(IEnumerable<Finding> certificates) =>
    [
        .. certificates.Select(finding => finding with { Check = AgentChecks.Certificates }),
        .. Checks.Run("data", () => DamageCheck.Of(this)),
        .. Checks.Run("copies", () => CopiesCheck.Of(this)),
        .. Checks.Run("vms", () => CopiesCheck.OfVms(this)),
        .. Checks.Run("schedules", () => ScheduleCheck.Of(this)),
        .. Checks.Run("backups", () => BackupsCheck.Of(this, DateTimeOffset.UtcNow)),
        .. Checks.Run("standby", () => StandbyCheck.OfStandbys(this)),
        .. Checks.Run("superseded", () => StandbyCheck.OfVolumes(this)),
    ];
}
