using Colo.Contracts;

namespace Colo.Control;

/// <summary>
/// Decides which reports may overrule the record. A copy that is newer than the record means that an old record was restored, or that the
/// agent lies. If the control plane cannot decide which, it keeps every copy and waits for the user.
/// </summary>
public static class ReportTrust
{
    /// <summary>
    /// Annotation on a volume. Set it to <c>NODE[,NODE]@REVISION</c> to let the operator recover a lost record from the reports of these
    /// nodes. It expires when the record's revision changes.
    /// </summary>
    public const string Annotation = ReplicatedVolume.Group + "/trust";

    /// <summary>A replica is only a few terms and revisions ahead of the record. A compromised agent must not exhaust them.</summary>
    internal const long MaxTermsAhead = 10_000, MaxRevisionsAhead = 1_000_000;

    internal static string[] Parse(string? consent, VolumeRecord? known) =>
        consent?.Split('@') is [var nodes, var revision] && revision == $"{known?.Revision ?? 0}" ? nodes.Split(',') : [];

    internal static string ConsentFor(VolumeInput input, IEnumerable<string> nodes) =>
        $"{string.Join(',', nodes)}@{input.KnownRecord?.Revision ?? 0}";

    /// <summary>`coloctl local` has no annotations. There, the other node is always the recorded secondary.</summary>
    internal static string Advice(VolumeInput input, string consent) =>
        "If the record was restored from a backup and you trust this report, run " + (input.Candidates is null
            ? $"`{input.ForcedFailoverCommand}`"
            : Command(input, consent));

    internal static string Command(VolumeInput input, string consent) =>
        $"`kubectl annotate --overwrite rvol -n {input.Metadata.Namespace} {input.Metadata.Name} {Annotation}={consent}`";

    /// <summary>Nodes outside a confirmed record that contradict it or its primary. Their copies are neither used nor deleted.</summary>
    internal static ObservedReplica[] Ignored(VolumeInput input) => input is { IsRecordConfirmed: true, KnownRecord: { } known }
        ?
        [
            .. input.Nodes.Where(n => IsOfOtherRecord(n, known)
                ? !known.Names(n.Node)
                : !MayBeNamed(input, n.Node) && (Contradicts(n, known) || IsOtherBranch(input, known, n))),
        ]
        : [];

    /// <summary>Terms and revisions of two records cannot be compared, so no consent lets such a copy overrule a confirmed one.</summary>
    internal static bool IsOfOtherRecord(ObservedReplica replica, VolumeRecord record) =>
        replica.RecordId.Length > 0 && record.RecordId.Length > 0 && replica.RecordId != record.RecordId;

    /// <summary>A restored record soon reaches the revision of the lost one. Only the generations then show the writes since.</summary>
    private static bool IsOtherBranch(VolumeInput input, VolumeRecord record, ObservedReplica copy) =>
        IsStranger(input, copy.Node) && input.Replica(record.Primary) is { Serves: true } primary && !Rebuild.Descends(primary, copy);

    /// <summary>True if a rebuilt record may name the node. Without any record, the finalizers say which nodes were given a copy.</summary>
    internal static bool MayBeNamed(VolumeInput input, string node) =>
        input.TrustedNodes.Contains(node)
        || (input.KnownRecord is { } known ? known.Names(node) : input.Holders.Count == 0 || input.Holders.Contains(node));

    /// <summary>Only its own report says that the node has a copy.</summary>
    internal static bool IsStranger(VolumeInput input, string node) =>
        input.Holders.Count > 0 && !input.Holders.Contains(node) && !MayBeNamed(input, node);

    /// <summary>A recorded secondary needs more than its own report to become the primary of a rebuilt record.</summary>
    internal static bool MayBePrimary(VolumeInput input, string node)
    {
        if (input.KnownRecord is not { } known || !known.ReplicatesTo(node) || input.TrustedNodes.Contains(node))
        {
            return MayBeNamed(input, node);
        }

        if (input.Replica(known.Primary) is not { } former)
        {
            return false;
        }

        // An agent learns a revision only from the record, so its peer cannot cause this report.
        bool hasSteppedDown =
            !former.Serves && former.RecordRevision > known.Revision && Math.Max(former.Term, former.HighestTerm) > known.Term;
        bool isFailoverDue = known.IsInSync(node) && input.Spec.Failover.Policy != FailoverMode.Manual
            && Failover.Detect(former, input.Replica(node), input.Spec.Failover.HeartbeatTimeout, known.MayHoldData).Health
                is PrimaryHealth.Dead or PrimaryHealth.Faulted;
        return hasSteppedDown || isFailoverDue;
    }

    internal static bool Names(this VolumeRecord record, string node) => node == record.Primary || record.ReplicatesTo(node);

    internal static bool Contradicts(ObservedReplica replica, VolumeRecord record) =>
        replica.RecordRevision > record.Revision || replica.Term > record.Term || IsOfOtherRecord(replica, record);
}
