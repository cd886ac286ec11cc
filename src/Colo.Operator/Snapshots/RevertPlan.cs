using System.Globalization;
using Colo.Contracts;
using Colo.Kubernetes;

namespace Colo.Operator.Snapshots;

/// <summary>The revert of a group. It is stored before any record changes, so it holds the volumes if the operator dies.</summary>
/// <param name="Id">Identifies the request.</param>
/// <param name="Rounds">By the name of each volume, the round of its fill that reverts it.</param>
internal sealed record RevertPlan(string Id, IReadOnlyDictionary<string, long> Rounds)
{
    /// <summary>
    /// Annotation on a snapshot. Names the volumes that are reverted together with its own. None of them serves until all are reverted.
    /// </summary>
    public const string Annotation = "colo.dev/revert-plan";

    public static RevertPlan? Of(Resource<ReplicatedVolumeSnapshot> snapshot)
    {
        if (snapshot.AnnotatedWith(Annotation)?.Split(' ') is not [var id, .. var entries])
        {
            return null;
        }

        Dictionary<string, long> rounds = new(StringComparer.Ordinal);
        foreach (string entry in entries)
        {
            if (entry.Split('=') is [var volume, var text] && long.TryParse(text, CultureInfo.InvariantCulture, out long round))
            {
                rounds[volume] = round;
            }
        }

        return new(id, rounds);
    }

    public string Format() => string.Join(' ', Rounds.Select(round => $"{round.Key}={round.Value}").Prepend(Id));
}
