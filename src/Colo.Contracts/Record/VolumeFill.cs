using System.Security.Cryptography;
using System.Text;
using System.Text.Json.Serialization;

namespace Colo.Contracts;

/// <summary>
/// The record's part about filling a volume from spec.source. The primary must change it by compare-and-swap before it writes anything, so
/// no fill can begin after the control plane has completed one.
/// </summary>
public sealed record VolumeFill
{
    /// <summary>The primary changes Pending to Copied. The operator changes Copied to Complete, which ends the round.</summary>
    public FillState State { get; init; } = FillState.Pending;

    /// <summary>Hash of the spec.source that is copied. Only the operator changes it.</summary>
    public string Source { get; init; } = "";

    /// <summary>UID of the volume that is copied, if any. That volume lets this volume's primary read it.</summary>
    public string SourceUid { get; init; } = "";

    /// <summary>Hash of what identifies the content of the source, such as its ETag. Another version restarts the copy.</summary>
    public string Version { get; init; } = "";

    /// <summary>The disk is filled and flushed up to this offset. An interrupted copy resumes here.</summary>
    public long Bytes { get; init; }

    /// <summary>Each revert begins a new round. Round 0 is the first content of the volume.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingDefault)]
    public long Round { get; init; }

    /// <summary>ID of the snapshot to which this round reverts the disk.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Revert { get; init; }

    /// <summary>On a standby, the backup whose content the disk gets instead. Only its differences from that snapshot are read.</summary>
    [JsonIgnore(Condition = JsonIgnoreCondition.WhenWritingNull)]
    public string? Backup { get; init; }

    /// <summary>The copies remember such a round as a revert. So a record that is rebuilt from them returns to the snapshot.</summary>
    public static VolumeFill Applying(string backup, string snapshotId, long round) =>
        Reverting(snapshotId, round) with { Source = IdOf(backup, snapshotId, FormattableString.Invariant($"{round}")), Backup = backup };

    public static VolumeFill Reverting(string snapshotId, long round) =>
        new() { Source = IdOf(nameof(Revert), snapshotId, FormattableString.Invariant($"{round}")), Round = round, Revert = snapshotId };

    public static string IdOf(params ReadOnlySpan<string?> parts) =>
        Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes(string.Join('\n', parts))).AsSpan(..16));

    /// <summary>Forgets the progress, unless the fill is complete.</summary>
    public VolumeFill Restarted() => State == FillState.Complete ? this : this with { State = FillState.Pending, Version = "", Bytes = 0 };
}
