using Colo.Contracts;
using Grpc.Core;

namespace Colo.Control;

/// <summary>The result of one action. Conflicts and refusals are results, not exceptions.</summary>
public readonly record struct ActionOutcome(bool Done, string Message)
{
    public VolumeRecord? Written { get; init; }

    /// <summary>The agent has answered that its replica cannot do this. Any other failure says nothing about that replica.</summary>
    public bool IsRejection { get; init; }

    /// <summary>The replica is set aside instead of being deleted.</summary>
    public bool IsSetAside { get; init; }

    public static ActionOutcome Success(string message) => new(true, message);

    public static ActionOutcome Failure(string message) => new(false, message);
}

public sealed class ActionExecutor(string uid, ReplicatedVolume volume, ReconcilerOptions options, IAgents agents, IVolumeRecordStore store)
{
    /// <summary>How much a checkpoint may age after the plan has judged it. An idle secondary measures the age in steps of 10 s.</summary>
    private const uint CheckpointAgeMarginSeconds = 15;

    private ReplicatedVolumeSpec Spec => volume.Spec;

    public async Task<ActionOutcome> DoAsync(VolumeAction action, VolumeObservation seen, CancellationToken token)
    {
        try
        {
            return action switch
            {
                VolumeAction.CreateRecord create => await CreateAsync(create.Record, seen, token),
                VolumeAction.ReplaceRecord replace => await ReplaceAsync(replace, seen, token),
                VolumeAction.PreparePrimary prepare => await PreparePrimaryAsync(prepare, seen, token),
                VolumeAction.PrepareSecondary prepare => await PrepareSecondaryAsync(prepare, seen, token),
                VolumeAction.StartSecondary start => await StartSecondaryAsync(start, token),
                VolumeAction.StartPrimary start => await StartPrimaryAsync(start, seen, token),
                VolumeAction.AttachSecondary attach => await AttachAsync(attach, seen, token),
                VolumeAction.DetachSecondary(var node, var term, var peer) => await DoneAsync(
                    Client(node).DetachSecondaryAsync(new() { Volume = Ref(term), Node = peer }, Options(token)),
                    $"{node} detached {(peer.Length > 0 ? peer : "its secondary")}"),

                // Prepare with the current term only updates the settings and the size of an open replica.
                VolumeAction.ApplySettings(var node, var term) => await DoneAsync(
                    Client(node).PrepareAsync(NewPrepare(node, seen, term, Role.Primary), Options(token)),
                    $"{node} applied the changed spec"),
                VolumeAction.Grow(var node, var term, var role) => await DoneAsync(
                    Client(node).PrepareAsync(NewPrepare(node, seen, term, role), Options(token)), $"the disk on {node} has grown"),
                VolumeAction.UpdatePeer update => await UpdatePeerAsync(update, seen, token),

                // AsStored ignores the role, but it must be valid.
                VolumeAction.FindReplica(var node, var term) => await DoneAsync(
                    Client(node).PrepareAsync(NewPrepare(node, seen, term, Role.Secondary, CreatePolicy.AsStored), BriefOptions(token)),
                    $"{node} found its replica"),
                VolumeAction.Checkpoint checkpoint => await CheckpointAsync(checkpoint, token),
                VolumeAction.Verify verify => await VerifyAsync(verify, seen, token),
                VolumeAction.Fill fill => await FillAsync(fill, token),
                VolumeAction.Revert revert => await RevertAsync(revert, token),
                VolumeAction.CheckCandidate check => await CheckAsync(check, seen, token),
                VolumeAction.Promote promote => await PromoteAsync(promote, seen, token),
                VolumeAction.HoldWrites(var node, var term) => await DoneAsync(
                    Client(node).ReleaseAsync(new() { Volume = Ref(term) }, Options(token)), $"{node} has stopped serving"),
                VolumeAction.DeleteReplica delete => await DeleteAsync(delete, seen, token),
                VolumeAction.DeleteRecord => await DeleteRecordAsync(token),
                _ => throw new InvalidOperationException($"unknown action {action}"),
            };
        }
        catch (RpcException e) when (!token.IsCancellationRequested)
        {
            return ActionOutcome.Failure($"{Describe(action)}: {AgentPoll.FaultOf(e)}") with
            {
                IsRejection = e.StatusCode is not (StatusCode.Unavailable or StatusCode.DeadlineExceeded or StatusCode.Cancelled),
            };
        }
        catch (Exception e) when (e is IOException or InvalidDataException or ObjectDisposedException && !token.IsCancellationRequested)
        {
            // ObjectDisposed: the agent moved to another address while it was called.
            return ActionOutcome.Failure($"{Describe(action)}: {(e is ObjectDisposedException ? Cause.Of(e) : e.Message)}");
        }
    }

    public static string? NodeOf(VolumeAction action) => (action as VolumeAction.AgentCall)?.Node;

    private static string Describe(VolumeAction action) => $"{action.GetType().Name}{(NodeOf(action) is { } node ? " on " + node : "")}";

    private async Task<ActionOutcome> CreateAsync(VolumeRecord record, VolumeObservation seen, CancellationToken token)
    {
        RecordChange change = await store.TryCreateAsync(WithId(record, seen), token);
        return change.Done
            ? ActionOutcome.Success($"record created: term {record.Term}, primary {record.Primary}, secondary {record.Secondary}") with
            {
                Written = change.Current,
            }
            : ActionOutcome.Failure("another process created the record");
    }

    private async Task<ActionOutcome> ReplaceAsync(VolumeAction.ReplaceRecord replace, VolumeObservation seen, CancellationToken token)
    {
        RecordChange change = await store.TryReplaceAsync(replace.Expected, WithId(replace.Next, seen), token);

        return change.Done
            ? ActionOutcome.Success(
                $"record: term {replace.Next.Term}, primary {replace.Next.Primary} ({replace.Reason})") with { Written = change.Current }
            : ActionOutcome.Failure("the record has changed. Retrying");
    }

    /// <summary>A stored record may have lost its ID in an edit or a restore. The replicas still store it and reject another one.</summary>
    private VolumeRecord WithId(VolumeRecord record, VolumeObservation seen)
    {
        if (record.RecordId.Length == 0)
        {
            string? known = seen.Agents.Values.Select(s => s.Volume?.RecordId).FirstOrDefault(id => id is { Length: > 0 });
            record = record with { RecordId = known ?? options.NewRecordId(), Initialized = record.MayHoldData };
        }

        return record;
    }

    private async Task<ActionOutcome> PreparePrimaryAsync(
        VolumeAction.PreparePrimary action, VolumeObservation seen, CancellationToken token)
    {
        PrepareRequest request = NewPrepare(action.Node, seen, action.Term, Role.Primary, PolicyOf(action.MustExist));
        request.RecoveryPoint = action.RecoveryPoint ?? request.RecoveryPoint;
        PrepareReply reply = await Client(action.Node).PrepareAsync(request, Options(token));
        return ActionOutcome.Success($"{action.Node} opened as primary of term {action.Term}{(reply.Created ? ", new" : "")}");
    }

    private async Task<ActionOutcome> PrepareSecondaryAsync(
        VolumeAction.PrepareSecondary action, VolumeObservation seen, CancellationToken token)
    {
        PrepareRequest request = NewPrepare(action.Node, seen, action.Term, Role.Secondary, PolicyOf(action.MustExist));

        // An existing copy is also opened to take over from a dead primary.
        bool isPrimaryAway = action.MustExist && !seen.Replicas.Any(r => r.Node == action.PrimaryNode && r.Answers);
        request.Peer = isPrimaryAway ? null : await PeerAsync(action.PrimaryNode, seen, token);
        PrepareReply reply = await Client(action.Node).PrepareAsync(request, Options(token));
        return ActionOutcome.Success($"{action.Node} opened as secondary of term {action.Term}{(reply.Created ? ", new" : "")}");
    }

    private async Task<ActionOutcome> StartSecondaryAsync(VolumeAction.StartSecondary action, CancellationToken token)
    {
        await Client(action.Node).StartAsync(
            new StartRequest { Volume = Ref(action.Term), Resync = action.WithoutResync ? ResyncMode.None : ResyncMode.Unspecified },
            Options(token));
        return ActionOutcome.Success($"{action.Node} started as secondary");
    }

    private async Task<ActionOutcome> StartPrimaryAsync(VolumeAction.StartPrimary action, VolumeObservation seen, CancellationToken token)
    {
        Peer peer = await PeerAsync(action.SecondaryNode, seen, token);
        await Client(action.Node)
            .StartAsync(new StartRequest { Volume = Ref(action.Term), Peer = peer, Resync = ModeOf(action.IsFull) }, Options(token));
        return ActionOutcome.Success($"{action.Node} replicates to {action.SecondaryNode}");
    }

    private async Task<ActionOutcome> AttachAsync(VolumeAction.AttachSecondary action, VolumeObservation seen, CancellationToken token)
    {
        Peer peer = await PeerAsync(action.SecondaryNode, seen, token);
        await Client(action.Node).AttachSecondaryAsync(
            new AttachSecondaryRequest { Volume = Ref(action.Term), Peer = peer, Resync = ModeOf(action.IsFull) }, Options(token));
        return ActionOutcome.Success($"{action.Node} attached {action.SecondaryNode}");
    }

    private static ResyncMode ModeOf(bool isFull) => isFull ? ResyncMode.Full : ResyncMode.Unspecified;

    private async Task<ActionOutcome> UpdatePeerAsync(VolumeAction.UpdatePeer action, VolumeObservation seen, CancellationToken token)
    {
        PrepareRequest request = NewPrepare(action.Node, seen, action.Term, Role.Primary);
        request.Peer = await PeerAsync(action.SecondaryNode, seen, token);
        await Client(action.Node).PrepareAsync(request, BriefOptions(token));
        return ActionOutcome.Success($"{action.Node} has the new address of {action.SecondaryNode}");
    }

    private async Task<ActionOutcome> CheckpointAsync(VolumeAction.Checkpoint action, CancellationToken token)
    {
        CheckpointReply reply =
            await Client(action.Node).CheckpointAsync(new CheckpointRequest { Volume = Ref(action.Term) }, Options(token));
        return ActionOutcome.Success(
            $"checkpoint {reply.Sequence} ({action.Reason}). "
            + $"Writes paused for {(reply.Pause?.ToTimeSpan() ?? TimeSpan.Zero).TotalMilliseconds:0.0} ms");
    }

    private async Task<ActionOutcome> VerifyAsync(VolumeAction.Verify action, VolumeObservation seen, CancellationToken token)
    {
        VerifyRequest request = new() { Volume = Ref(action.Term), Id = action.Id, MaxBytesPerSecond = Spec.Verify.MaxBytesPerSecond };
        request.First.AddRange(seen.SecondaryReports.Prepend(seen.StatusOf(action.Node))
            .SelectMany(copy => copy?.Checksums?.Damaged ?? []));
        await Client(action.Node).VerifyAsync(request, Options(token));
        return ActionOutcome.Success(
            VerifyId.ChoiceOf(action.Id) is null ? $"{action.Node} verifies the volume" : $"{action.Node} applies the choice");
    }

    private async Task<ActionOutcome> FillAsync(VolumeAction.Fill action, CancellationToken token)
    {
        FillRequest request = new()
        {
            Volume = Ref(action.Term),
            Source = Spec.Source.Id,
            Url = Spec.Source.Url ?? "",
            Nbd = Spec.Source.Nbd ?? "",
            Checksum = Spec.Source.Checksum?.ToLowerInvariant() ?? "",
            Raw = Spec.Source.Format is not null,
            Upload = Spec.Source.Upload == true,
            Access = action.Secret?.Access,
            SourceUid = action.Volume?.Uid ?? "",
            SourceNamespace = action.Volume?.Namespace ?? "",
            SourceName = action.Volume?.Name ?? "",
        };
        await Client(action.Node).FillAsync(request, Options(token));
        return ActionOutcome.Success($"{action.Node} fills the volume");
    }

    private async Task<ActionOutcome> RevertAsync(VolumeAction.Revert action, CancellationToken token)
    {
        FillRequest request = new() { Volume = Ref(action.Term), Source = action.Round.Source, RevertTo = action.Round.Revert };
        request.Access = action.Backup?.Access;
        await Client(action.Node).FillAsync(request, Options(token));
        return ActionOutcome.Success(action.Backup is null
            ? $"{action.Node} reverts the volume to the snapshot {action.Round.Revert}"
            : $"{action.Node} applies the backup {action.Round.Backup}");
    }

    private async Task<ActionOutcome> CheckAsync(VolumeAction.CheckCandidate action, VolumeObservation seen, CancellationToken token)
    {
        CheckPromotionRequest request = new()
        {
            Volume = Ref(action.Term),
            RecoveryPoint = action.RecoveryPoint,
            AcceptDataLoss = action.AcceptDataLoss,
            MaxUncheckpointedSeconds = MaxUncheckpointedSeconds(seen.StatusOf(action.Node)),
        };
        CheckPromotionReply reply = await Client(action.Node).CheckPromotionAsync(request, Options(token));
        ObservedReplica planned = seen.Replicas.First(r => r.Node == action.Node);
        ObservedReplica now = planned with { MayMissWrites = reply.MayMissWrites, HasInterruptedFlush = reply.InterruptedFlush };
        return now.RiskOfLoss > planned.RiskOfLoss && !action.AcceptDataLoss
            ? ActionOutcome.Failure($"{action.Node} has restarted since its last report, and may lack writes")
            : ActionOutcome.Success($"{action.Node} can serve as primary");
    }

    private async Task<ActionOutcome> PromoteAsync(VolumeAction.Promote action, VolumeObservation seen, CancellationToken token)
    {
        // A third copy that answers is resynced at once, which a deferral would only delay.
        ObservedReplica[] others = [.. seen.Replicas.Where(copy => copy.Node != action.Node && seen.Record?.Names(copy.Node) == true)];
        StopRequest request = new()
        {
            Volume = Ref(action.Term),
            Failover = true,
            RecoveryPoint = action.RecoveryPoint,
            WaitForSecondary = action.WaitForSecondary,
            ExpectsEveryWrite = seen.StatusOf(action.Node) is { MayMissWrites: false },
            MaxUncheckpointedSeconds = MaxUncheckpointedSeconds(seen.StatusOf(action.Node)),
            DefersStale = others.Any(other => other.StoppedGracefully) && !others.Any(other => other.Answers),
        };
        await Client(action.Node).StopAsync(request, Options(token));
        return ActionOutcome.Success($"{action.Node} serves as primary of term {action.Term} ({action.RecoveryPoint})");
    }

    private static uint MaxUncheckpointedSeconds(VolumeStatus? planned) =>
        (uint)Math.Max(planned?.UncheckpointedSeconds ?? 0, 0) + CheckpointAgeMarginSeconds;

    /// <summary>True if the primary has damaged blocks, unless that copy is known to have the same.</summary>
    private static bool MayHaveGoodBlocks(VolumeAction.DeleteReplica action, VolumeObservation seen) =>
        seen.StatusOf(action.Record?.Primary ?? "")?.Checksums is { DamagedBytes: > 0 } ofPrimary
        && !ofPrimary.Damaged.Equals(seen.StatusOf(action.Node)?.Checksums?.Damaged);

    private async Task<IEnumerable<string>> KeptSnapshotsAsync(string node, CancellationToken token) =>
        (await Client(node).ListSnapshotsAsync(new() { Uid = uid }, Options(token))).Snapshots
            .Where(report => report is { Stage: SnapshotStage.Complete, Snapshot.Owner.Length: > 0 }).Select(report => report.Snapshot.Id);

    private async Task<ActionOutcome> DeleteAsync(VolumeAction.DeleteReplica action, VolumeObservation seen, CancellationToken token)
    {
        // A former copy loses its snapshots first. The secondary keeps them, and a user may have it rebuilt before they are fetched.
        if (action.Record is { } record && record.ReplicatesTo(action.Node)
            && seen.Replicas.Any(copy => copy.Node == action.Node && copy.HasSnapshots)
            && (await KeptSnapshotsAsync(action.Node, token))
                .Except(await KeptSnapshotsAsync(record.Primary, token), StringComparer.Ordinal).Any())
        {
            return ActionOutcome.Failure(
                $"only {action.Node} has some of the snapshots. Repeat this when {record.Primary} has fetched them, or delete them");
        }

        DeleteRequest request = new()
        {
            Volume = Ref(action.Term),
            RecordId = action.Record?.RecordId ?? "",
            RecordRevision = action.Record?.Revision ?? 0,
            VolumeDeleted = action.Record is null,
            SetAside = action.MayHaveOwnWrites || MayHaveGoodBlocks(action, seen),
            SavedBlocksVersion = seen.StatusOf(action.Record?.Primary ?? "")?.SavedBlocks?.Version ?? "",
            Unreported = seen.StatusOf(action.Node) is null or { State: ReplicaState.Absent },
        };
        try
        {
            await Client(action.Node).DeleteAsync(
                request, action.Record?.Names(action.Node) == false ? BriefOptions(token) : Options(token));
        }
        catch (RpcException e) when (e.StatusCode == StatusCode.NotFound)
        {
            // Its replica with this UID belongs to another volume.
            return ActionOutcome.Success($"{action.Node} has no replica");
        }

        string content = action.MayHaveOwnWrites ? "acknowledged writes that the volume lacks" : "blocks that are damaged on the primary";
        return request.SetAside
            ? ActionOutcome.Success($"{action.Node}'s replica may have {content}. It is set aside in its pool") with { IsSetAside = true }
            : ActionOutcome.Success($"{action.Node}'s replica is deleted");
    }

    private async Task<ActionOutcome> DeleteRecordAsync(CancellationToken token)
    {
        await store.DeleteAsync(token);
        return ActionOutcome.Success("the record is deleted");
    }

    private static async Task<ActionOutcome> DoneAsync<TReply>(AsyncUnaryCall<TReply> call, string message)
    {
        await call;
        return ActionOutcome.Success(message);
    }

    private static CreatePolicy PolicyOf(bool mustExist) => mustExist ? CreatePolicy.MustExist : CreatePolicy.Unspecified;

    private PrepareRequest NewPrepare(
        string node, VolumeObservation seen, long term, Role role, CreatePolicy create = CreatePolicy.MustExist) => new()
    {
        Create = create,
        Volume = Ref(term),
        Name = volume.Metadata.Name,
        Namespace = volume.Metadata.Namespace,
        Role = role,
        SizeBytes = Spec.Size.Bytes,
        Pool = Spec.StoragePool,
        RecoveryPoint = Spec.EffectiveRecoveryPoint,
        Arbiter = options.Arbiter.ToAgent(),
        GuestTcp = options.GuestTcp,
        WithoutCheckpoints = Spec.EffectiveCheckpointInterval is null,
        ReadOnlyVmDisk = Spec.Mode != VolumeMode.Colo,
        Settings = Maintenance.SettingsFor(Spec, seen.Replicas.Any(copy => copy.Node == node && copy.IsAgentOutdated)).Json,
    };

    private async Task<Peer> PeerAsync(string node, VolumeObservation seen, CancellationToken token)
    {
        string address = seen.Agents.GetValueOrDefault(node)?.Status?.ReplicationAddress ?? "";
        if (address.Length == 0)
        {
            StatusReply reply = await Client(node).StatusAsync(new StatusRequest(), Options(token));
            address = reply.Node?.ReplicationAddress ?? "";
        }

        return new Peer { Node = node, ReplicationAddress = address };
    }

    private VolumeRef Ref(long term) => new() { Uid = uid, Term = term };

    private Contracts.Agent.AgentClient Client(string node) => agents.Client(node);

    private CallOptions Options(CancellationToken token) => new(deadline: DateTime.UtcNow + options.CallTimeout, cancellationToken: token);

    private CallOptions BriefOptions(CancellationToken token) => Options(token).WithDeadline(DateTime.UtcNow + options.CleanupTimeout);
}
