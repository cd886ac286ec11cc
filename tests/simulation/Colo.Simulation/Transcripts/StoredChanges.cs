using Colo.Contracts;
using Colo.Replication;

namespace Colo.Simulation.Transcripts;

/// <summary>Words for the changes of stored state. Fields that are only bookkeeping have none.</summary>
internal static class StoredChanges
{
    public static string Of(VolumeRecord former, VolumeRecord next, Narrator names) => Join(
        "",
        next.Term != former.Term ? $"term {next.Term}, primary {next.Primary}" : null,
        Each(next.Secondaries.Except(former.Secondaries), copy => $"secondary {copy.Node} is {copy.State}"),
        Each(former.Secondaries.Where(copy => copy.Node != next.Primary && !next.ReplicatesTo(copy.Node)), c => $"{c.Node} is removed"),
        next.Secondary != former.Secondary && !next.Secondaries.Except(former.Secondaries).Any() && next.ReplicatesTo(former.Secondary)
            ? $"{next.Secondary} comes first"
            : null,
        next.NextSecondary != former.NextSecondary && next.NextSecondary.Length > 0 ? $"the next secondary is {next.NextSecondary}" : null,
        next.Content != former.Content ? $"both copies have generation {names.NameOf(next.Content)}" : null,
        next with { Revision = former.Revision } == former ? "only a new revision, which fences the former process" : null);

    public static string Of(LineageRecord former, LineageRecord next, Narrator names) => Join(
        "lineage: ",
        next.Current != former.Current && !next.Current.IsNone ? $"generation {names.NameOf(next.Current)}" : null,
        next.Target != former.Target && !next.Target.IsNone ? $"a resync to {names.NameOf(next.Target)} is incomplete" : null,
        next.Base == former.Base ? null : next.Base.IsNone ? "the dirty map ends" : $"a dirty map begins at {names.NameOf(next.Base)}",
        next.ServedAlone && !former.ServedAlone ? "serves alone" : null,
        next.MayMissWrites == former.MayMissWrites ? null : next.MayMissWrites ? "may lack writes" : "lacks no write",
        next.Suspects.Count > former.Suspects.Count ? "the hot extents are in doubt" : null,
        next.Suspects.Count < former.Suspects.Count ? "no extent is in doubt" : null,
        next.FurtherPeers.Select(peer => peer.Node).Except(former.PeerNodes).FirstOrDefault() is { } node
            ? $"{node} is a further peer"
            : null);

    public static string Of(StoredReplica? former, StoredReplica next) => Join(
        "state: ",
        (next.Spec.Role, next.Spec.Term) != (former?.Spec.Role, former?.Spec.Term)
            ? $"{next.Spec.Role.ToString().ToLowerInvariant()} of term {next.Spec.Term}"
            : null,
        next.Promoting == (former?.Promoting ?? false) ? null : next.Promoting ? "a promotion has begun" : "the promotion is complete",
        next.Layers.Count > (former?.Layers.Count ?? 0) ? "a new layer" : null,
        next.Layers.Count(layer => layer.IsComplete) > former?.Layers.Count(layer => layer.IsComplete) ? "its snapshot is complete" : null);

    public static string Of(EpochRecord next) => next.Phase switch
    {
        EpochPhase.Replicating => "epoch: empty buffers, so the disk is the last checkpoint",
        EpochPhase.FillingOverOlder => "epoch: the buffers keep the content from before the resync",
        EpochPhase.Committing => "epoch: the buffers must be written back",
        _ => "",
    };

    private static string? Each(IEnumerable<SecondaryCopy> copies, Func<SecondaryCopy, string> words) =>
        copies.Any() ? string.Join("; ", copies.Select(words)) : null;

    private static string Join(string file, params string?[] changes) =>
        changes.Any(change => change is not null) ? file + string.Join("; ", changes.OfType<string>()) : "";
}
