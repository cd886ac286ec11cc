using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Adds the filling of a new volume to a plan. The volume replicates and fails over as usual meanwhile, but has no guest. The fill
/// completes only while the secondary is in sync, so no failover can return to a half-filled copy.
/// </summary>
internal static class FillPlanner
{
    /// <summary>A fill that any replica saw complete is never repeated.</summary>
    public static VolumeFill? Recovered(VolumeInput input)
    {
        if (RevertPlanner.Recovered(input) is { } revert)
        {
            return revert;
        }

        VolumeFill[] recorded = [.. new[] { input.NewestRecord?.Fill, input.Record?.Fill }.OfType<VolumeFill>()];
        FillState[] reported = [.. input.Nodes.Where(n => ReportTrust.MayBeNamed(input, n.Node)).Select(n => n.KnownFill)];
        return recorded.FirstOrDefault(f => f.State == FillState.Complete)
            ?? (reported.Contains(FillState.Complete) ? new() { State = FillState.Complete }
                : recorded is [var latest, ..] ? latest.Restarted()
                : reported.Contains(FillState.Pending) ? new VolumeFill()
                : null);
    }

    public static VolumePlan Apply(VolumeInput input, VolumePlan plan)
    {
        if (input.Record is not { } record)
        {
            return plan;
        }

        ObservedReplica? primary = input.Replica(record.Primary);
        bool mayAct = plan.State is not (VolumeState.RecordLost or VolumeState.SpecInvalid)
            && (plan.Actions.Count == 0 || plan.HasCompleteCopies);
        bool serves = primary is { Serves: true, Suspended: false } && primary.IsPrimaryOf(record.Term);
        if (mayAct && serves && (RevertPlanner.Announce(input, plan, record) ?? Actions(input, plan, record, primary!)) is [_, ..] actions)
        {
            plan = plan with { Actions = actions };
        }

        if (!record.AwaitsFill && primary?.Fill != FillState.Pending)
        {
            return plan with { Unapplied = plan.Unapplied ?? Ignored(input.Spec.Source, record.Fill) };
        }

        FillStatus status = Status(input, record, primary);
        return plan with
        {
            Fill = status,
            Phase = plan.Phase is VolumePhase.Protected or VolumePhase.Syncing or VolumePhase.SingleCopy
                ? VolumePhase.Provisioning
                : plan.Phase,
            Message = plan.HasCompleteCopies ? Describe(status) : $"{plan.Message}, and {Describe(status)}",
        };
    }

    private static VolumeAction[] Actions(VolumeInput input, VolumePlan plan, VolumeRecord record, ObservedReplica primary)
    {
        ObservedReplica[] secondaries = plan.IsInSync ? [.. record.Candidates.Select(input.Observed).Where(copy => copy.IsAvailable)] : [];
        VolumeAction Change(VolumeFill next, string reason) => new VolumeAction.ReplaceRecord(record, record with { Fill = next }, reason);
        if (record.Fill is not { } fill)
        {
            return primary.Fill == FillState.Pending ? [Change(new(), "the record has lost its fill")] : [];
        }

        // Prepare makes a replica read the record and store the completion. The secondary comes first, because guests follow the primary.
        VolumeAction[] notifySecondary =
        [
            .. secondaries.Where(copy => copy.Fill == FillState.Pending)
                .Select(copy => new VolumeAction.PrepareSecondary(copy.Node, record.Term, primary.Node, MustExist: true)),
        ];
        VolumeAction[] notify = primary.Fill == FillState.Pending
            ? [.. notifySecondary, new VolumeAction.ApplySettings(primary.Node, record.Term)]
            : notifySecondary;
        VolumeAction complete = Change(fill with { State = FillState.Complete }, "the volume is filled");
        if (fill.State == FillState.Complete)
        {
            return notify;
        }

        if (primary.Fill == FillState.Complete)
        {
            return [complete];
        }

        SourceSpec source = input.Spec.Source;
        if (IsCopied(fill, source))
        {
            // A failover to an earlier checkpoint would yield a half-filled disk.
            bool hasCheckpoint =
                input.Spec.EffectiveCheckpointInterval is not null || secondaries.Any(copy => copy.HoldsCheckpoint == true);
            return !plan.HasCompleteCopies || input.RevertAwaits is not null ? []
                : hasCheckpoint ? [new VolumeAction.Checkpoint(primary.Node, record.Term, "the volume is filled"), complete, .. notify]
                : [complete, .. notify];
        }

        if (fill.Backup is not null && input.SourceSnapshot?.Round != fill.Round)
        {
            return [];
        }

        if (fill.Backup is not null && input.SourceSnapshot is not { IsUnneeded: true })
        {
            return input.SourceSnapshot?.SecretFor(primary.Node) is { } backup
                && ReportOf(input, primary)?.AccessVersion != backup.Access.Version
                ? [new VolumeAction.Revert(primary.Node, record.Term, fill, backup)]
                : [];
        }

        if (fill.Revert is not null)
        {
            return ReportOf(input, primary) is null ? [new VolumeAction.Revert(primary.Node, record.Term, fill)] : [];
        }

        if (SourceFault(input) is not null)
        {
            // This stops the copy of a former source.
            return fill.Source.Length > 0 && fill.Source != source.Id ? [Change(new(), "the source is missing")] : [];
        }

        string uid = input.SourceVolume?.Uid ?? "";
        SourceSecret? secret = input.SourceSnapshot?.SecretFor(primary.Node) ?? input.SourceSecret;
        VolumeAction start = new VolumeAction.Fill(primary.Node, record.Term, input.SourceVolume, secret);
        return (fill.Source, fill.SourceUid) != (source.Id, uid)
            ? [Change(new() { Source = source.Id, SourceUid = uid }, "the source is set"), start]
            : ReportOf(input, primary)?.AccessVersion != (secret?.Access.Version ?? "") ? [start] : [];
    }

    private static bool IsCopied(VolumeFill fill, SourceSpec source) =>
        fill.State == FillState.Copied && (fill.Revert is not null || fill.Source == source.Id);

    private static FillStatus Status(VolumeInput input, VolumeRecord record, ObservedReplica? primary) =>
        record.Fill is { State: FillState.Copied } && input.RevertAwaits is { } awaited
            ? new() { Step = FillStep.Waiting, Message = awaited }
        : record.Fill is { } fill && (fill.State == FillState.Complete || IsCopied(fill, input.Spec.Source))
            ? new() { Step = FillStep.Replicating }
        : record.Fill?.Revert is null && SourceFault(input) is { } fault ? new() { Step = FillStep.Failed, Message = fault }
        : ReportOf(input, primary) is not { } report
            ? new() { Step = FillStep.Waiting, Message = record.Fill?.Backup is null ? "" : input.SourceSnapshot?.Fault ?? "" }
        : new()
        {
            Step = report.Step != FillStep.Unspecified && Enum.IsDefined(report.Step) ? report.Step : FillStep.Waiting,
            Percent = report.TotalBytes == 0 ? 0 : Math.Min(100, Math.Round(100.0 * report.DoneBytes / report.TotalBytes, 1)),
            Done = new(report.DoneBytes),
            Message = input.SourceSnapshot?.Fault ?? ExportTicket.RemoveFrom(report.Message),
        };

    private static string Describe(FillStatus status) => status switch
    {
        { Step: FillStep.Failed } => $"the volume cannot be filled. {status.Message}",
        { Step: FillStep.Waiting, Message.Length: > 0 } => $"the fill waits. {status.Message}",
        { Step: FillStep.Waiting } => "the fill has not started yet",
        { Step: FillStep.Replicating } => "the source is copied, and the volume is ready when all replicas hold it",
        _ => $"the volume is being filled ({status.Step}, {status.Percent:0} %)",
    };

    private static FillReport? ReportOf(VolumeInput input, ObservedReplica? primary)
    {
        (string, string) wanted = input.Record!.Fill is { Revert: not null } revert
            ? (revert.Source, "")
            : (input.Spec.Source.Id, input.SourceVolume?.Uid ?? "");
        return primary?.FillReport is { } report && (report.Source, report.SourceUid) == wanted ? report : null;
    }

    internal static string? SourceFault(VolumeInput input) => input.Spec.Source switch
    {
        { IsEmpty: true } => "spec.source is empty. Set it again, or delete the volume.",
        { Snapshot: not null } => input.SourceSnapshot is { Location: not null } ? null
            : input.SourceSnapshot?.Fault ?? "The source has not been looked up yet.",
        { SecretName: not null } =>
            input.SourceSecret is { } secret ? secret.Fault : "There are no Secrets without Kubernetes. Remove spec.source.secretName.",
        { Volume: null, Pvc: null } => null,
        _ when input.SourceVolume is null => "The source has not been looked up yet.",
        _ when input.SourceVolume.Uid == input.Uid => "The source is the volume itself. Name another one.",
        _ => input.SourceVolume.Fault,
    };

    /// <summary>A rebuilt record does not know its source.</summary>
    private static UnappliedSpec? Ignored(SourceSpec source, VolumeFill? fill) =>
        fill is null
            ? source.IsEmpty ? null : new(UnappliedSpec.NotSupported, "spec.source has no effect, because the volume started empty")
            : fill is { Revert: null, Source.Length: > 0 } && fill.Source != source.Id
                ? new(UnappliedSpec.NotSupported, "spec.source has no effect, because the volume was filled from another source")
                : null;
}
