using System.Text.Json;
using System.Text.Json.Nodes;
using System.Text.Json.Serialization;
using Colo.Contracts;

namespace Colo.Cli.Installation.Local;

public enum ControlVerb
{
    /// <summary>Returns all volumes, or the one of this name if it exists.</summary>
    ListVolumes,

    /// <summary>Waits until the volume has a status, because a request takes the term and the nodes from that.</summary>
    GetVolume,
    PatchVolume,

    /// <summary>Submits a <see cref="VolumeRequest"/>.</summary>
    Request,
    ListVms,
    GetVm,
    PatchVm,
    Snapshots,
}

/// <summary>A request to the control loop's unix socket. Request and reply are one line of JSON each.</summary>
/// <param name="Name">Of the volume or VM. Null means all for a list, and otherwise the only one.</param>
public sealed record ControlRequest(ControlVerb Verb, string? Name = null)
{
    public int Version { get; init; }

    /// <summary>A JSON merge patch of the manifest.</summary>
    public JsonObject? Patch { get; init; }

    public VolumeRequest? Request { get; init; }

    /// <summary>If true, the reply comes when that request has ended.</summary>
    public bool Waits { get; init; }

    public SnapshotRequest? Snapshots { get; init; }

    /// <summary>A request can wait in the socket of a frozen loop for any time.</summary>
    public DateTimeOffset? SentAt { get; init; }

    [JsonIgnore]
    public bool OnlyReads => Verb is ControlVerb.ListVolumes or ControlVerb.GetVolume or ControlVerb.ListVms or ControlVerb.GetVm
        || Snapshots?.Verb is SnapshotVerb.List or SnapshotVerb.Locate;
}

/// <param name="Code">The command's exit code.</param>
/// <param name="Message">The reason of a failure.</param>
public sealed record ControlReply(int Code = ExitCode.Ok, string Message = "")
{
    public int Version { get; init; }

    public IReadOnlyList<VolumeReport> Volumes { get; init; } = [];

    public IReadOnlyList<ProtectedVirtualMachine> Vms { get; init; } = [];

    public IReadOnlyList<RecordedEvent> VmEvents { get; init; } = [];

    public RequestStatus? Outcome { get; init; }

    public SnapshotReply? Snapshots { get; init; }
}

public sealed record VolumeReport(ReplicatedVolume Volume, IReadOnlyList<RecordedEvent> Events)
{
    public SnapshotSummary? Snapshots { get; init; }
}

internal static class ControlProtocol
{
    /// <summary>A control loop outlives the coloctl that has started it. Raise this if the two would misunderstand each other.</summary>
    public const int Version = 2;

    public const string OtherVersion =
        "the control loop was started by another version of coloctl. Replace it with `coloctl local up`, or stop it with `down`";

    public static JsonSerializerOptions Line { get; } = new(VolumeDocument.JsonOptions)
    {
        WriteIndented = false,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
    };

    /// <returns>Null if the line is no message of this protocol.</returns>
    public static T? TryParse<T>(string line)
        where T : class
    {
        try
        {
            return JsonSerializer.Deserialize<T>(line, Line);
        }
        catch (JsonException)
        {
            return null;
        }
    }
}
