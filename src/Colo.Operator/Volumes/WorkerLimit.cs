using Colo.Control;
using Colo.Operator.Options;

namespace Colo.Operator.Volumes;

/// <summary>
/// Limits how many workers wait for one node, so that a hung agent cannot block the operator. Failovers have separate slots, because other
/// calls may take long. One namespace never gets all slots, because a tenant can slow down its own calls. Thread-safe.
/// </summary>
internal sealed class WorkerLimit(OperatorOptions options)
{
    private readonly Lock gate = new();
    private readonly Dictionary<string, int> taken = new(StringComparer.Ordinal);

    public Slot Open() => new(this);

    private IEnumerable<(string Party, int Max)> LimitsOf(VolumePlan plan, string volumeNamespace)
    {
        string[] nodes = [.. plan.Actions.Select(ActionExecutor.NodeOf).OfType<string>().Distinct(StringComparer.Ordinal)];
        if (nodes.Length == 0)
        {
            yield break;
        }

        // The second half of a switchover counts too, because no primary serves until then.
        bool isFailover = plan.State is VolumeState.TakingOver or VolumeState.Promoting
            || (plan.Actions is [.., VolumeAction.Promote] && !plan.Actions.Any(a => a is VolumeAction.HoldWrites));
        if (!isFailover)
        {
            yield return ("other nodes", ThreeQuartersOf(options.Workers));
        }

        yield return ($"volumes of namespace {volumeNamespace}", ThreeQuartersOf(options.Workers));
        int ofNode = Math.Max(2, options.Workers / 4);
        foreach (string node in nodes)
        {
            string party = isFailover ? $"failovers to {node}" : node;
            yield return (party, ofNode);
            yield return ($"{party}, for volumes of namespace {volumeNamespace}", ThreeQuartersOf(ofNode));
        }
    }

    private static int ThreeQuartersOf(int slots) => Math.Max(1, slots * 3 / 4);

    private string? TryEnter((string Party, int Max)[] limits)
    {
        lock (gate)
        {
            if (limits.FirstOrDefault(l => taken.GetValueOrDefault(l.Party) >= l.Max).Party is { } busy)
            {
                return busy;
            }

            foreach ((string party, _) in limits)
            {
                taken[party] = taken.GetValueOrDefault(party) + 1;
            }

            return null;
        }
    }

    private void Leave((string Party, int Max)[] limits)
    {
        lock (gate)
        {
            foreach ((string party, _) in limits)
            {
                if (--taken[party] == 0)
                {
                    taken.Remove(party);
                }
            }
        }
    }

    public sealed class Slot(WorkerLimit owner) : IDisposable
    {
        private (string Party, int Max)[] limits = [];

        /// <returns>The node or namespace whose limit is reached. Null: the slot was taken.</returns>
        public string? TryTake(VolumePlan plan, string volumeNamespace)
        {
            (string Party, int Max)[] wanted = [.. owner.LimitsOf(plan, volumeNamespace)];
            string? busy = owner.TryEnter(wanted);
            limits = busy is null ? wanted : [];
            return busy;
        }

        public void Dispose() => owner.Leave(limits);
    }
}
