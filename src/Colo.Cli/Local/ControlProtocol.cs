using System.Text.Json;
using System.Text.Json.Serialization;
using Colo.Contracts;
using Colo.Control;

namespace Colo.Cli.Local;

/// <summary>A request to the control loop's unix socket. Request and reply are one line of JSON each.</summary>
/// <param name="Verb">
/// status, checkpoint, failover, switchover, resync, verify, snapshot; vm-status, vm-find, vm-request, vm-start, vm-stop.
/// </param>
/// <param name="Volume">The name of the volume or VM. Null means all for a status, and otherwise the only one.</param>
public sealed record ControlRequest(string Verb, string? Volume = null)
{
    public string? To { get; init; }

    public string? Id { get; init; }

    /// <summary>If true, a checkpoint does not turn on the volume's checkpoints.</summary>
    public bool KeepsSpec { get; init; }

    /// <summary>The control loop fills in the term.</summary>
    public FailoverRequest? Failover { get; init; }

    public VmRequest? VmRequest { get; init; }

    /// <summary>vm-start and vm-stop store these on the VM in the same write. Null removes one.</summary>
    public IReadOnlyDictionary<string, string?>? Annotations { get; init; }

    public SnapshotRequest? Snapshot { get; init; }

    /// <summary>A request can wait in the socket of a frozen loop for any time. Null for an older client.</summary>
    public DateTimeOffset? SentAt { get; init; }
}

public sealed record ControlReply(bool Done, string Message)
{
    /// <summary>A side effect of the request, of which the user should know.</summary>
    public string? Notice { get; init; }

    public IReadOnlyList<VolumeReport> Volumes { get; init; } = [];

    public IReadOnlyList<ProtectedVirtualMachine> Vms { get; init; } = [];

    public SnapshotReply? Snapshot { get; init; }
}

public sealed record VolumeReport(ReplicatedVolume Volume, IReadOnlyList<LoggedEvent> Events)
{
    public SnapshotSummary? Snapshots { get; init; }
}

internal static class ControlJson
{
    public static JsonSerializerOptions Line { get; } = new(VolumeDocument.JsonOptions)
    {
        WriteIndented = false,
        DefaultIgnoreCondition = JsonIgnoreCondition.WhenWritingNull,
    };
}
