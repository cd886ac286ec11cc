using Colo.Contracts;
using Colo.Control;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;

namespace Colo.Operator.Standbys;

/// <summary>Accepts or refuses a request as a whole. For a promotion it writes the notes into the target.</summary>
internal sealed class RequestCheck(BackupTargets targets, TimeProvider time)
{
    /// <summary>A request that returns with a backup of the cluster must not run again.</summary>
    private static readonly TimeSpan Lifetime = TimeSpan.FromMinutes(1);

    /// <summary>A forced promotion waits this long for a target that may have burnt too.</summary>
    private static readonly TimeSpan ForcedWait = TimeSpan.FromSeconds(5);

    /// <summary>The first answer to a new value of the annotation.</summary>
    public StandbyAnswer Receive(string text)
    {
        DateTimeOffset now = time.GetUtcNow();
        string? fault = StandbyRequest.Parse(text) is not { } request
            ? $"{StandbyRequest.Annotation} must be promote or demote, a space, and the present time in RFC 3339"
            : (now - request.Time).Duration() > Lifetime ? $"it has expired: it was made at {request.Time:u}, and it is {now:u} now"
            : null;
        return fault is null
            ? new() { Request = text, Step = StandbyStep.Checking, Message = "the target is being read" }
            : new() { Request = text, Step = StandbyStep.Refused, Message = fault };
    }

    public async Task<StandbyAnswer> CheckAsync(
        Standby standby, StandbyAnswer answer, IReadOnlyList<Unit> units, StandbySession session, CancellationToken token)
    {
        StandbyRequest request = StandbyRequest.Parse(answer.Request)!;
        bool mayIgnoreTarget = request is { Promotes: true, IsForced: true };
        if (!session.IsListed && !(mayIgnoreTarget && session.WaitedForListing > ForcedWait))
        {
            return answer;
        }

        if (session.AwaitedListing() is { } fault && !mayIgnoreTarget)
        {
            return Refused(
                fault + (request.Promotes ? ". With --force, the other cluster learns of the promotion only when the target is back" : ""));
        }

        if (!request.Promotes)
        {
            Unit[] own = [.. units.Where(unit => unit.Conflict is null && unit.Present.Any(disk => disk.Volume!.HasOwnContent()))];
            return own.Length == 0
                ? Refused("no selected VM or claim belongs to this cluster") : Running(own.ToDictionary(unit => unit, _ => Promotion.None));
        }

        Dictionary<Unit, Promotion> terms = [];
        List<string> unready = [];
        foreach (Unit unit in units.Where(one => one is not { Conflict: null, HasFreePart: true, HasHeldPart: false, IsSuperseded: false }))
        {
            (Promotion promotion, string? obstacle) = Choose(standby, unit, request);
            if (obstacle is null)
            {
                terms[unit] = promotion;
            }
            else
            {
                unready.Add($"{unit.Key}: {obstacle}");
            }
        }

        string? refusal = unready.Count > 0 && (!request.SkipsUnready || terms.Count == 0)
            ? string.Join(". ", unready.Take(5)) + (unready.Count > 5 ? $". And {unready.Count - 5} more" : "")
                + (terms.Count > 0 ? ". To promote the others, use --skip-unready" : "")
            : terms.Count == 0 ? "no VM or claim waits for a promotion"
            : session.AwaitedListing() is null ? await NoteAsync(targets.Find(standby.Spec.Target)!, terms, request, token)
            : null;
        return refusal is null ? Running(terms) : Refused(refusal);

        StandbyAnswer Refused(string why) => answer with { Step = StandbyStep.Refused, Message = why };

        StandbyAnswer Running(Dictionary<Unit, Promotion> chosen) => answer with
        {
            Step = StandbyStep.Running,
            Message = "it has been accepted",
            Workloads = chosen.SelectMany(one => one.Key.Workloads, (one, key) => KeyValuePair.Create($"{key}", $"{one.Value}"))
                .ToDictionary(),
        };
    }

    /// <summary>
    /// A refused promotion may have written notes, which would stop the healthy site. Call this while no request is open. It is repeated
    /// until the target no longer lists them. A note under which a backup was made stays, even if its volumes were deleted since.
    /// </summary>
    public Task WithdrawUnusedAsync(Standby standby, IEnumerable<Unit> units, CancellationToken token) => Task.WhenAll(
        from unit in units
        where standby.Status?.Request is { } last && StandbyRequest.Parse(last.Request) is { Promotes: true } request
            && (last.Step == StandbyStep.Refused || request.SkipsUnready)
        where unit is { HasHeldPart: true, HasFreePart: false }
        from repository in RepositoriesOf(unit)
        from note in unit.Notes(repository)
        where note.Site == standby.Metadata.Uid && unit.Present.All(disk => disk.Volume!.Promotion().Term < note.Term)
            && unit.Sets.All(set => set.Term < note.Term)
        select targets.Find(standby.Spec.Target)!.PromoteAsync(new() { Repository = repository, Withdraw = $"{note}" }, token));

    private static (Promotion Promotion, string? Obstacle) Choose(Standby standby, Unit unit, StandbyRequest request)
    {
        UnitPlanner planner = new(unit, new(standby));
        Promotion[] noted = [.. RepositoriesOf(unit).SelectMany(unit.Notes)];
        long term = planner.TermOfContent() + 1;
        long rival = noted.Where(one => one.Site != standby.Metadata.Uid).Select(one => one.Term).DefaultIfEmpty().Max();
        Promotion promotion =
            new(Math.Max(Math.Max(term, rival + 1), noted.Select(one => one.Term).DefaultIfEmpty().Max()), standby.Metadata.Uid!);
        return (promotion, planner.ObstacleToPromotion(request)
            ?? (rival >= term && !request.IsForced
                ? "another cluster has taken it over, and may be running it. Use --force only if that one is gone" : null));
    }

    private static IEnumerable<string> RepositoriesOf(Unit unit) =>
        unit.Sets[0].Repositories().Union(unit.Applied?.Repositories() ?? [], StringComparer.Ordinal);

    /// <summary>Two clusters meet at their first common repository, because both go through them in one order.</summary>
    /// <param name="terms">Loses the units that the request may skip, if their notes cannot be written.</param>
    /// <returns>Why the promotion must not go on, or null.</returns>
    private static async Task<string?> NoteAsync(
        BackupConnection target, Dictionary<Unit, Promotion> terms, StandbyRequest request, CancellationToken token)
    {
        foreach ((string repository, Unit unit) in terms.Keys.SelectMany(RepositoriesOf, (unit, repository) => (repository, unit))
            .OrderBy(one => one.repository, StringComparer.Ordinal).ToList())
        {
            // A repeated request finds its own note, and its workload may already be running.
            if (!terms.TryGetValue(unit, out Promotion? wanted) || (unit.Notes(repository) is [var only] && only == wanted))
            {
                continue;
            }

            PromoteBackupReply reply = await target.PromoteAsync(new() { Repository = repository, Take = $"{wanted}" }, token);
            if (reply.Failure is null && reply.Promotions != $"{wanted}")
            {
                return $"another cluster is promoting {unit.Key} at the same time. Ask its administrator before you try again";
            }

            if (reply.Failure is { } failure && !request.IsForced && (!request.SkipsUnready || (terms.Remove(unit) && terms.Count == 0)))
            {
                return $"{unit.Key}: the note of its promotion cannot be written ({failure.Reason}): {BackupConnection.TextOf(failure)}";
            }
        }

        return null;
    }
}
