using Colo.Contracts;
using Colo.Operator.Csi.Volumes;
using Grpc.Core;

namespace Colo.Operator.Csi.Snapshots;

/// <summary>A valid request for a snapshot.</summary>
/// <param name="Name">The name of the ReplicatedVolumeSnapshot, which is also its CSI snapshot ID.</param>
internal sealed record SnapshotRequest(string Name, SnapshotSpec Spec)
{
    private const string BackupTarget = "backupTarget";
    private const string KeepLocal = "keepLocal";
    private const string Freeze = "freeze";

    /// <summary>Such parameters are meant for the sidecar, or added by it.</summary>
    private const string SidecarPrefix = "csi.storage.k8s.io/";

    // The limits of SnapshotSpec.
    private const int MaxGroupSize = 32;
    private const int MaxTargetLength = 40;

    /// <summary>The name of the VolumeSnapshot or VolumeGroupSnapshot, if it is known.</summary>
    public string? GivenName { get; init; }

    public IReadOnlyList<KeyValuePair<string, string>> Annotations { get; init; } = [];

    /// <exception cref="RpcException">The driver can never fulfil the request.</exception>
    public static SnapshotRequest Parse(string name, string volume, IEnumerable<KeyValuePair<string, string>> parameters) =>
        name.Length == 0 ? throw CsiError.Invalid("The name of the snapshot is missing.")
        : volume.Length == 0 ? throw CsiError.Invalid("The source volume ID is missing.")
        : new(VolumeOrder.ToObjectName(name), ToSpec(parameters) with { Volume = volume });

    /// <exception cref="RpcException">The driver can never fulfil the request.</exception>
    public static SnapshotRequest[] ParseGroup(
        string name, IReadOnlyList<string> volumes, IEnumerable<KeyValuePair<string, string>> parameters)
    {
        string? fault = name.Length == 0 ? "The name of the group snapshot is missing."
            : volumes.Count == 0 || volumes.Contains("") ? "A source volume ID is missing."
            : volumes.Count > MaxGroupSize ? $"A group snapshot has at most {MaxGroupSize} claims, not {volumes.Count}. Select fewer."
            : volumes.Distinct().Count() < volumes.Count ? "The group snapshot names a volume twice."
            : null;
        if (fault is not null)
        {
            throw CsiError.Invalid(fault);
        }

        string group = VolumeOrder.ToObjectName(name);
        SnapshotSpec spec = ToSpec(parameters) with { Group = group, GroupSize = volumes.Count };
        return [.. volumes.Select(volume => new SnapshotRequest(MemberName(group, volume), spec with { Volume = volume }))];
    }

    public static string MemberName(string group, string volume) => "snapshot-" + VolumeFill.IdOf(group, volume);

    private static SnapshotSpec ToSpec(IEnumerable<KeyValuePair<string, string>> parameters)
    {
        SnapshotSpec spec = new();
        foreach ((string name, string text) in parameters.Where(p => !p.Key.StartsWith(SidecarPrefix, StringComparison.Ordinal)))
        {
            spec = name switch
            {
                BackupTarget when text.Length <= MaxTargetLength && VolumeRules.IsName(text) => spec with { BackupTarget = text },
                BackupTarget => throw Invalid(name, "must be the name of a backup target of the chart"),
                KeepLocal when bool.TryParse(text, out bool keeps) => spec with { KeepLocal = keeps },
                KeepLocal => throw Invalid(name, "must be true or false"),
                Freeze when Choice.Parse<FreezePolicy>(text) is { } policy => spec with { Freeze = policy },
                Freeze => throw Invalid(name, "must be IfPossible, Required or Never"),
                _ => throw Invalid(name, $"is unknown (allowed: {BackupTarget}, {KeepLocal}, {Freeze})"),
            };
        }

        return spec is { KeepLocal: false, BackupTarget: null } ? throw Invalid(KeepLocal, $"can be false only with {BackupTarget}") : spec;
    }

    private static RpcException Invalid(string name, string fault) =>
        CsiError.Invalid($"The parameter '{name}' of the snapshot class {fault}. Correct the class.");
}
