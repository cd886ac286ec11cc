using System.Text.RegularExpressions;

namespace Colo.Contracts;

/// <param name="Path">The field that the error names, such as <c>failover.heartbeatTimeout</c>.</param>
/// <param name="Cel">
/// The rule for the CRD, in which <c>self</c> is the spec with its defaults. Null if the schema enforces the rule.
/// </param>
public sealed record VolumeRule(string Path, string? Cel, string Message, Func<ReplicatedVolumeSpec, bool> Holds)
{
    /// <summary>An existing volume keeps working although it breaks this rule.</summary>
    public bool ForNewVolumes { get; init; }
}

/// <summary>A rule for updates. In CEL, <c>self</c> and <c>oldSelf</c> are whole objects. In C#, the old spec comes first.</summary>
/// <remarks>
/// The API server also evaluates these rules if only the status is written. Each rule must therefore hold, without an error, if the spec is
/// unchanged. Otherwise the volume's record could not be written, and its guest would wait.
/// </remarks>
public sealed record VolumeChangeRule(
    string Path, string Cel, string Message, Func<ReplicatedVolumeSpec, ReplicatedVolumeSpec, bool> Holds);

public static partial class VolumeRules
{
    /// <summary>A DNS label, which is also a valid file name and NBD export name.</summary>
    public const string NamePattern = "^[a-z0-9]([-a-z0-9]{0,61}[a-z0-9])?$";

    public const string NameAllowed = "1 to 63 lower-case letters, digits or '-'";

    /// <summary>The largest disk that a qcow2 buffer can map with 128 KiB clusters and an L1 table of at most 32 MiB.</summary>
    internal const string MaxSize = "64Ti";

    public const long MaxSizeBytes = 64L << 40;

    /// <summary>Copy-before-write works in grains of this size. A partial grain at the end would need its own code.</summary>
    public const int GrainBytes = 4096;

    /// <summary>These rules also apply to the source of a VM's disk.</summary>
    internal static IReadOnlyList<VolumeRule> OfSource { get; } =
    [
        new("source",
            "[has(self.source.url), has(self.source.nbd), has(self.source.volume), has(self.source.pvc)].filter(isSet, isSet).size() <= 1",
            "must have at most one of url, nbd, volume and pvc",
            s => new[] { s.Source.Url, s.Source.Nbd, s.Source.Volume, s.Source.Pvc }.Count(value => value is not null) <= 1),
        new("source.snapshot",
            "!has(self.source.snapshot)"
                + " || !(has(self.source.url) || has(self.source.nbd) || has(self.source.volume) || has(self.source.pvc))",
            "cannot be combined with url, nbd, volume or pvc",
            s => s.Source.Snapshot is null || (s.Source.Url ?? s.Source.Nbd ?? s.Source.Volume ?? s.Source.Pvc) is null),
        new("source.upload",
            "!has(self.source.upload) || !self.source.upload || !(has(self.source.url) || has(self.source.nbd)"
                + " || has(self.source.volume) || has(self.source.pvc) || has(self.source.snapshot))",
            "cannot be combined with another source",
            s => s.Source.Upload != true || (s.Source with { Upload = null }).IsEmpty),
        new("source.checksum",
            "!has(self.source.checksum) || has(self.source.url) || has(self.source.nbd)",
            "needs source.url or source.nbd",
            s => s.Source.Checksum is null || (s.Source.Url ?? s.Source.Nbd) is not null),
        new("source.format",
            "!has(self.source.format) || has(self.source.url)",
            "needs source.url",
            s => s.Source.Format is null || s.Source.Url is not null),
        new("source.secretName",
            "!has(self.source.secretName) || has(self.source.url)",
            "needs source.url",
            s => s.Source.SecretName is null || s.Source.Url is not null),
    ];

    public static IReadOnlyList<VolumeRule> All { get; } =
    [
        new("size",
            Cel.IfQuantity("self.size", IsWholeGrains(Cel.Quantity("self.size"))),
            "must be above 0 and a multiple of 4Ki",
            s => s.Size.Bytes > MaxSizeBytes || (s.Size.Bytes > 0 && s.Size.Bytes % GrainBytes == 0)),
        .. SpecField.All.SelectMany(f => f.Limits, RuleOf),
        new("placement.secondaryNode",
            "self.placement.primaryNode == '' || self.placement.primaryNode != self.placement.secondaryNode",
            "must differ from placement.primaryNode",
            s => s.Placement.PrimaryNode.Length == 0 || s.Placement.PrimaryNode != s.Placement.SecondaryNode),
        new("failover.recoveryPoint",
            "self.mode == 'HighAvailability' || !has(self.failover.recoveryPoint) || self.failover.recoveryPoint == 'LastCheckpoint'",
            "must be LastCheckpoint unless the mode is HighAvailability, because the saved VM state matches only that disk",
            s => s.Mode == VolumeMode.HighAvailability || s.Failover.RecoveryPoint is null or RecoveryPoint.LastCheckpoint),
        new("checkpoint.interval",
            "self.mode == 'HighAvailability' || !has(self.checkpoint.interval) || "
                + Cel.IfDuration("self.checkpoint.interval", "duration(self.checkpoint.interval) > duration('0s')"),
            "must not be 0 unless the mode is HighAvailability, because a failover returns to the last checkpoint",
            s => s.Mode == VolumeMode.HighAvailability || s.Checkpoint.Interval is not { } interval || interval > default(Duration)),
        new("replicas", "!(self.replicas in [1, 3]) || (self.mode == 'HighAvailability' && !has(self.checkpoint.interval)"
            + " && (!has(self.failover.recoveryPoint) || self.failover.recoveryPoint == 'LatestWrite'))",
            "must be 2 with checkpoints or a mode other than HighAvailability, because exactly one secondary holds the checkpoint",
            s => s.Replicas is not (1 or 3) || s is { Mode: VolumeMode.HighAvailability, EffectiveCheckpointInterval: null }),
        .. OfSource,
    ];

    /// <summary>
    /// The size may be corrected until the operator has placed the volume. After that it must not be below the size that the disk has or
    /// is growing to. In C#, the caller passes that size in the old spec.
    /// </summary>
    public static VolumeChangeRule SizeChange { get; } = new(
        "size",
        "self.spec.size == oldSelf.spec.size || " + Cel.SameQuantity("self.spec.size", "oldSelf.spec.size")
            + " || !has(self.status) || (has(self.status.size) ? "
            + $"{Cel.Quantity("self.spec.size")}.compareTo({Cel.Quantity("self.status.size")}) >= 0 && (!has(self.status.minSizeBytes) || "
            + $"{Cel.Quantity("self.spec.size")}.compareTo(quantity('0').add(self.status.minSizeBytes)) >= 0)"
            + " : !has(self.status.currentPrimary) || self.status.currentPrimary == '')",
        "cannot be set below the size of the disk, nor be changed while the disk is being created",
        (old, now) => now.Size.Bytes >= old.Size.Bytes);

    /// <summary>The C# check applies only if <see cref="MayChangeSource"/> is false.</summary>
    public static VolumeChangeRule SourceChange { get; } = new(
        "source",
        "self.spec.source == oldSelf.spec.source || !has(oldSelf.status) || !has(oldSelf.status.recordRevision)"
            + " || (has(oldSelf.status.recordFill)"
            + " ? has(oldSelf.status.recordFill.state) && oldSelf.status.recordFill.state != 'Complete'"
            + " : !has(self.spec.source.url) && !has(self.spec.source.nbd) && !has(self.spec.source.volume) && !has(self.spec.source.pvc)"
            + " && !has(self.spec.source.snapshot))",
        "cannot be changed after the volume was filled or has started empty",
        (old, now) => now.Source == old.Source);

    public static IReadOnlyList<VolumeChangeRule> Changes { get; } =
    [
        SizeChange,
        SourceChange,
        .. SpecField.All.Where(f => f.IsImmutable).Select(f =>
            new VolumeChangeRule(f.Path, Cel.Unchanged(f), "cannot be changed", (old, now) => Equals(f.ValueIn(old), f.ValueIn(now)))),
        new("mode", "oldSelf.spec.mode != 'Colo' || self.spec.mode == 'Colo'", "cannot be changed back from Colo",
            (old, now) => old.Mode != VolumeMode.Colo || now.Mode == VolumeMode.Colo),
    ];

    /// <summary>A source that never had an effect may be removed.</summary>
    public static bool MayChangeSource(VolumeRecord? record, SourceSpec wanted) =>
        record is null or { AwaitsFill: true } || (record.Fill is null && wanted.IsEmpty);

    /// <summary>Describes the first rule that a source breaks, or returns null.</summary>
    public static string? Broken(SourceSpec source) =>
        All.FirstOrDefault(r => !r.Holds(new() { Size = new(GrainBytes), Source = source })) is { } rule
            ? $"{rule.Path} {rule.Message}"
            : null;

    public static bool IsName(string name) => Label().IsMatch(name);

    /// <summary>Rounds a size up to whole grains, as for a claim. A size above the maximum could overflow, and is rejected later.</summary>
    public static ByteQuantity RoundUp(ByteQuantity size) =>
        size.Bytes > MaxSizeBytes ? size : new((size.Bytes + GrainBytes - 1) / GrainBytes * GrainBytes);

    private static VolumeRule RuleOf(SpecField field, FieldLimit limit) =>
        new(field.Path, field.Scope is null ? limit.Cel : null, limit.Message,
            spec => field.ValueIn(spec) is not { } value || limit.Holds(value))
        {
            ForNewVolumes = limit.ForNewVolumes,
        };

    /// <summary>
    /// A quantity has no remainder in CEL. So the rule finds the nearest multiple with a floating-point number and compares it exactly.
    /// A size above the maximum might overflow an integer. The bounds of the field reject it.
    /// </summary>
    private static string IsWholeGrains(string size) =>
        $"{size}.isGreaterThan(quantity('{MaxSize}')) || ({size}.isGreaterThan(quantity('0')) && "
        + $"{size}.compareTo(quantity('0').add(int({size}.asApproximateFloat() / {GrainBytes}.0 + 0.5) * {GrainBytes})) == 0)";

    [GeneratedRegex(NamePattern + @"\z", RegexOptions.CultureInvariant | RegexOptions.ExplicitCapture, matchTimeoutMilliseconds: 1000)]
    private static partial Regex Label();
}
