using System.Net;
using Colo.Contracts;

namespace Colo.Control;

public static class VolumeStatusBuilder
{
    /// <summary>Names of entries in status.errors.</summary>
    public const string OlderContentDropped = "OlderContentDropped", UnflushedWritesLost = "UnflushedWritesLost";

    public static ReplicatedVolumeStatus Build(VolumePlan plan, VolumeInput input, VolumeObservation seen, string? guestSocket)
    {
        VolumeRecord? record = input.Record;
        VolumeStatus? primary = record is null ? null : seen.StatusOf(record.Primary);
        VolumeStatus? secondary = record is null ? null : seen.StatusOf(record.Secondary);
        return new ReplicatedVolumeStatus
        {
            Phase = plan.Phase,
            Message = plan.Message,
            FailoverHold = plan.Hold,
            Term = record?.Term ?? 0,
            CurrentPrimary = record?.Primary ?? "",
            TargetPrimary = plan.TargetPrimary ?? (input.WantsSingleCopy ? null : record?.Primary) ?? "",
            CurrentSecondary = record?.Secondary ?? "",
            OtherSecondaries = record?.OtherSecondaries is [_, ..] others ? others : null,
            NextSecondary = record is { NextSecondary.Length: > 0 } ? record.NextSecondary : null,
            SecondaryState = record?.SecondaryState ?? SecondaryState.None,
            CopiesInSync =
                record is null ? 0 : record.Candidates.Count + (input.Replica(record.Primary) is { RecoversWrites: true } ? 0 : 1),
            WaitingConsumers = plan.Consumers.Waiting.Count > 0 ? plan.Consumers.Waiting : null,
            GuestConnected = record is { Consumers.Count: 0 } && primary is { GuestConnections: > 0 } ? true : null,
            Size = input.DiskSize,
            Replicas = [.. input.Nodes.Select(view => Replica(view, record, seen))],
            Endpoint = plan.Fill is null ? Endpoint(primary, secondary, guestSocket) : null,
            Fill = plan.Fill,
            Checkpoint = primary is null ? null : Checkpoint(primary, secondary),
            Buffer = secondary is { BufferLimitBytes: > 0 }
                ? new BufferStatus { Used = new(secondary.BufferedBytes), Limit = new(secondary.BufferLimitBytes) }
                : null,
            Resync = primary?.Resync is { } progress ? Resync(progress) : FurtherProgress(record, primary),
            Verify = input.Verify,
            Errors = [.. seen.Agents.Values.OrderBy(s => s.Node, StringComparer.Ordinal).Where(s => s.Volume is not null)
                .SelectMany(s => Errors(s.Node, s.Volume!))],
            Conditions = SavedDifferences.Condition(input, primary, seen.SecondaryReports) is { } differed
                ? [.. VolumeConditions.Of(plan, input), differed]
                : VolumeConditions.Of(plan, input),
            ObservedPrimaryNode = record is null ? null : ObservedPrimaryNode(input, record),
            PrimaryChosenAtRevision = record is null ? input.PrimaryChosenAtRevision : FollowConsumer.ChosenAtRevision(input, record),
        };
    }

    public static ReplicatedVolumeStatus RecordUnreadable(ReplicatedVolumeStatus? before, string fault) =>
        (before ?? new ReplicatedVolumeStatus()) with
        {
            Phase = VolumePhase.Faulted, Message = $"the record cannot be read: {fault}", FailoverHold = null,
        };

    /// <summary>The agent only knows verifies since it opened the replica. Earlier ones come from the last status.</summary>
    /// <param name="before">The last published value, or null.</param>
    /// <param name="primary">The primary's report. Null if its agent is unreachable.</param>
    public static VerifyStatus? Verify(VerifyStatus? before, VolumeStatus? primary, DateTimeOffset now)
    {
        if (primary?.Verify is not { State: not VerifyState.Unspecified } latest)
        {
            return before is { State: VerifyState.Running } && primary is not null
                ? before with
                {
                    State = VerifyState.Interrupted,
                    Ended = now,
                    Message = "the agent of the primary was restarted, or another node became primary",
                }
                : before;
        }

        DateTimeOffset? ended = latest.Ended?.ToDateTimeOffset();
        return new VerifyStatus
        {
            Id = latest.Id,
            State = Choice.Known(latest.State, VerifyState.Failed),
            Percent = latest.TotalBytes == 0 ? 100 : Math.Round(100.0 * latest.CheckedBytes / latest.TotalBytes, 1),
            DifferentBytes = new(latest.DifferentBytes),
            RepairedBytes = latest.RepairedBytes > 0 ? new(latest.RepairedBytes) : null,
            SingleCopy = latest.SingleCopy ? true : null,
            Started = latest.Started?.ToDateTimeOffset(),
            Ended = ended,
            Message = latest.Message,
            LastCompleted = latest.State == VerifyState.Completed && VerifyId.ChoiceOf(latest.Id) is null ? ended : before?.LastCompleted,
        };
    }

    public static (string Export, string Socket)? GuestOf(VolumeStatus? status)
    {
        const string prefix = "nbd+unix:///";
        string uri = status?.Endpoints?.GuestUnix ?? "";
        int query = uri.IndexOf("?socket=", StringComparison.Ordinal);
        return uri.StartsWith(prefix, StringComparison.Ordinal) && query > 0
            ? (uri[prefix.Length..query], Uri.UnescapeDataString(uri[(query + "?socket=".Length)..]))
            : null;
    }

    /// <summary>A changed primaryNode stays pending until that node is primary or the field is emptied.</summary>
    private static string ObservedPrimaryNode(VolumeInput input, VolumeRecord record)
    {
        string wanted = input.Spec.Placement.PrimaryNode;
        return input.PrimaryNodeBefore is not { } before || wanted.Length == 0 || wanted == record.Primary ? wanted : before;
    }

    private static ReplicaStatus Replica(ObservedReplica view, VolumeRecord? record, VolumeObservation seen)
    {
        VolumeStatus? status = seen.StatusOf(view.Node);
        bool isPrimary = record?.Primary == view.Node;
        return new ReplicaStatus
        {
            Node = view.Node,
            PodIP = IPEndPoint.TryParse(seen.Agents.GetValueOrDefault(view.Node)?.Address ?? "", out IPEndPoint? agent)
                ? agent.Address.ToString()
                : null,
            Role = view.Role != Role.None ? view.Role
                : isPrimary ? Role.Primary
                : record?.ReplicatesTo(view.Node) == true ? Role.Secondary
                : Role.None,
            State = view.Answers ? view.State.ToString() : "Unreachable",
            Online = view.Answers,
            InSync = isPrimary ? !view.RecoversWrites : record?.IsInSync(view.Node) == true,
            Term = view.Term,
            GenerationID = status?.Generation is { Length: > 0 } generation ? generation : null,
            LastSeen = seen.Agents.GetValueOrDefault(view.Node)?.LastSeen,
            Error = view.Error,
        };
    }

    private static VolumeEndpoint? Endpoint(VolumeStatus? primary, VolumeStatus? secondary, string? guestSocket)
    {
        (string Export, string Socket)? guest = GuestOf(primary);
        string? view = secondary?.Endpoints?.VmView is { Length: > 0 } uri ? uri : null;
        return guest is null && view is null
            ? null
            : new VolumeEndpoint
            {
                Unix = guest is null ? null : guestSocket ?? guest.Value.Socket,
                Uri = guest is null ? null : $"nbd+unix:///{guest.Value.Export}?socket={guestSocket ?? guest.Value.Socket}",
                Tcp = primary?.Endpoints?.GuestTcp is { Length: > 0 } tcp ? tcp : null,
                SecondaryUri = view,
            };
    }

    private static CheckpointStatus Checkpoint(VolumeStatus primary, VolumeStatus? secondary) => new()
    {
        // A primary that was reopened counts its own checkpoints from 0, but continues the epochs.
        Sequence = Math.Max(primary.CheckpointSequence, primary.Epoch - 1),
        LastTime = primary.WithoutCheckpoints ? null : primary.LastCheckpoint?.ToDateTimeOffset(),
        LastPause = primary.LastPause is { } pause ? new Duration(pause.ToTimeSpan()) : null,
        BufferedBytes = new(Math.Max(primary.BufferedBytes, secondary?.BufferedBytes ?? 0)),
    };

    internal static ResyncStatus Resync(ResyncReport progress)
    {
        long remaining = Math.Max(0, progress.TotalBytes - progress.DoneBytes);

        // The rate is the average since the start.
        double observedSeconds = (double)progress.DoneBytes / progress.BytesPerSecond;
        return new ResyncStatus
        {
            Percent = progress.TotalBytes == 0 ? 100 : Math.Round(100.0 * progress.DoneBytes / progress.TotalBytes, 1),
            BytesRemaining = new(remaining),
            EstimatedFinish = DateTimeOffset.UtcNow
                + Estimate.Remaining(remaining, progress.BytesPerSecond, observedSeconds, mayBeHoles: progress.Mode == ResyncMode.Full),
        };
    }

    /// <summary>A move reaches 100 only when its target is in sync. The other disks of a VM wait for that.</summary>
    private static ResyncStatus? FurtherProgress(VolumeRecord? record, VolumeStatus? primary) =>
        record?.IsInSync(record.NextSecondary) == true ? new() { Percent = 100 }
        : primary?.Peers.FirstOrDefault(peer => peer.Resync is not null) is { } peer && Resync(peer.Resync) is var copying
            ? copying with { Percent = Math.Min(copying.Percent, 99.9) }
        : null;

    private static IEnumerable<VolumeError> Errors(string node, VolumeStatus status)
    {
        (bool Holds, string Name, string Message)[] flags =
        [
            (status.Suspended, "Suspended", "acknowledgements of writes are held: " + status.SuspendedReason),
            (status.LacksSnapshotRoom, "NoSnapshotRoom",
                $"overwrites fail because snapshots have no room in the pool of {node}. Delete snapshots, or grow the pool"),
            (status.DroppedOlder, OlderContentDropped,
                $"{node} could not keep its content from before the resync. It cannot take over until the resync has ended"),
            (status.GaveUpWrites, UnflushedWritesLost,
                $"{node} lost its write cache, and could not copy it back. Writes that the guest had not flushed may be lost"),
            (status.Fault.Length > 0, status.State.ToString(), status.Fault),
        ];
        IEnumerable<VolumeError> errors =
            from flag in flags where flag.Holds select new VolumeError { Node = node, Name = flag.Name, Message = flag.Message };
        return status.Error is { } error
            ? errors.Prepend(new() { Node = node, Number = error.Number, Name = error.Name, Message = error.Message })
            : errors;
    }
}
