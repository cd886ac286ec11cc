namespace Colo.Replication;

public enum LineageVerdict
{
    Same,

    FromBitmap,

    Full,

    /// <summary>The secondary's content is unknown or newer. It is overwritten only at the user's request.</summary>
    Unrelated,
}

public sealed record LineageDecision(LineageVerdict Verdict, string Reason);

/// <summary>
/// Decides whether a primary may overwrite a secondary, and how much it must copy. It never guesses about unknown content.
/// </summary>
public static class LineageComparison
{
    internal const string Advice = "Nothing on it is overwritten. Request a resync of that node to discard its writes, "
        + "or force a failover to it to keep them and discard those that only the primary has";

    /// <param name="forcedTerm">The term of the last forced failover to the primary, in which the user accepted data loss.</param>
    public static LineageDecision Compare(LineageRecord primary, LineageRecord secondary, Term forcedTerm = default)
    {
        if (secondary.Current.IsNone && secondary.History.Count == 0)
        {
            return new(LineageVerdict.Full, "the secondary is new");
        }

        if (!secondary.UnchangedSince.IsNone && !IsKnown(primary, secondary.Current))
        {
            // A former primary that began a generation and never served under it.
            secondary = secondary with { Current = secondary.UnchangedSince };
        }

        bool isDiscarded = secondary.Term < Math.Max(forcedTerm.Value, primary.ForcedTerm);
        if (secondary is { Current.IsNone: false, Target.IsNone: false } && !IsKnown(primary, secondary.Target))
        {
            // Its disk and its history are partly those of the other primary. Only the content from before that resync could serve.
            return !IsRelated(primary, secondary) ? Unknown(primary, secondary)
                : secondary.BeforeResync is [{ IsNone: false } kept, ..] && !IsKnown(primary, kept) && !isDiscarded
                    ? Unrelated($"it keeps generation {kept}, which this primary never had. {Advice}")
                : new(LineageVerdict.Full, $"it was being resynced to the unknown generation {secondary.Target}");
        }

        // A secondary that has erased its generation is at least as new as its previous one.
        GenerationId latest = secondary.Current.IsNone ? secondary.History[0] : secondary.Current;
        if (latest != primary.Current && HasHeld(secondary, primary.Current))
        {
            return Unrelated(
                $"the secondary (generation {latest}) is newer than this primary's generation {primary.Current}: "
                + "the primary's disk, or its state, was restored from an older copy");
        }

        if (secondary.Current.IsNone)
        {
            return IsKnown(primary, latest)
                ? new(LineageVerdict.Full, $"the secondary had generation {latest}, and was then written without tracking")
                : Unknown(primary, secondary);
        }

        if (HasOwnWrites(primary, secondary) && !isDiscarded)
        {
            // An ordinary failover never supersedes such writes. So the record that allowed this one was restored or edited.
            return Unrelated(
                $"it {(secondary.ServedAlone ? "served alone" : "was in use")} under term {secondary.Term} "
                + $"and may have acknowledged writes that this primary lacks, and no forced failover discarded them. {Advice}");
        }

        if (secondary.Current == primary.Current || secondary.Current == primary.UnchangedSince)
        {
            return primary.Base.IsNone && secondary.Target.IsNone
                ? new(LineageVerdict.Same, $"both have generation {primary.Current}")
                : new(LineageVerdict.FromBitmap, $"both have generation {primary.Current}, and the primary has written since");
        }

        if (IsSinceBase(primary, secondary.Current))
        {
            return new(LineageVerdict.FromBitmap, $"the primary has tracked all changes since generation {secondary.Current}");
        }

        if (IsSinceBase(primary, secondary.Base))
        {
            return secondary.Term < primary.Term
                ? new(LineageVerdict.FromBitmap, $"both diverged from generation {secondary.Base}. The secondary is rolled back")
                : Unrelated($"both diverged from generation {secondary.Base} under term {secondary.Term}, but a term has only one primary");
        }

        return IsKnown(primary, secondary.Current)
            ? new(LineageVerdict.Full, $"the secondary's generation {secondary.Current} is older than the map of changed blocks")
            : IsRelated(primary, secondary) ? Older(primary, secondary, "changes since their common generation were not tracked")
            : Unknown(primary, secondary);
    }

    /// <summary>True if the secondary has writes of its own, and has ended or restarted its map for a third copy.</summary>
    internal static bool HasUnmappedWrites(LineageRecord primary, LineageRecord secondary) =>
        HasOwnWrites(primary, secondary) && !IsKnown(primary, secondary.Base);

    /// <summary>True if the secondary has served degraded, or with another copy, under a generation that the primary never had.</summary>
    private static bool HasOwnWrites(LineageRecord primary, LineageRecord secondary) =>
        !IsKnown(primary, secondary.Current) && IsRelated(primary, secondary)
        && (secondary.ServedAlone || (secondary.Copies is [var latest, ..] && !IsKnown(primary, latest.Content)));

    private static LineageDecision Older(LineageRecord primary, LineageRecord secondary, string why) => secondary.Term < primary.Term
        || IsKnown(primary, secondary.Current) || IsKnown(primary, secondary.Target)
        ? new(LineageVerdict.Full, why)
        : Unrelated($"the secondary's generation {secondary.Current} of term {secondary.Term} is not known here ({why})");

    private static LineageDecision Unknown(LineageRecord primary, LineageRecord secondary) => Unrelated(
        $"the secondary's generation {secondary.Current} has nothing in common with this primary's {primary.Current}");

    private static LineageDecision Unrelated(string reason) => new(LineageVerdict.Unrelated, reason);

    /// <summary>The dirty map covers every generation since Base, because a bit is cleared only after its grain was copied.</summary>
    private static bool IsSinceBase(LineageRecord primary, GenerationId id)
    {
        if (id.IsNone || primary.Base.IsNone)
        {
            return false;
        }

        foreach (GenerationId former in primary.History)
        {
            if (former == id)
            {
                return true;
            }

            if (former == primary.Base)
            {
                return false;
            }
        }

        return id == primary.Base;
    }

    private static bool HasHeld(LineageRecord replica, GenerationId id) =>
        !id.IsNone && (replica.History.Contains(id) || replica.Base == id);

    internal static bool IsKnown(LineageRecord replica, GenerationId id) => !id.IsNone && (replica.Current == id || HasHeld(replica, id));

    private static bool IsRelated(LineageRecord primary, LineageRecord secondary) =>
        IsKnown(primary, secondary.Current) || IsKnown(primary, secondary.Base) || IsKnown(primary, secondary.Target)
        || secondary.History.Any(id => IsKnown(primary, id));
}
