using Colo.Control;
using Colo.Operator.Options;

namespace Colo.Operator.Volumes;

/// <summary>
/// Limits how many workers wait for the same node at a time, so that an agent that hangs does not keep the operator from the other nodes. Failovers have
/// places of their own, because other calls may take long. A tenant can lengthen the calls for its volumes, so one namespace never gets all places. Any thread.
/// </summary>
internal sealed class WorkerLimit(OperatorOptions options)
{
    private readonly Lock gate = new();
    private readonly Dictionary<string, int> taken = new(StringComparer.Ordinal);

    /// <summary>Disposed when the round is over.</summary>
    public Slot Open() => new(this);

    private IEnumerable<(string Party, int Max)> LimitsOf(VolumePlan plan, string volumeNamespace)
    {
        string[] nodes = [.. plan.Actions.Select(ActionExecutor.NodeOf).OfType<string>().Distinct(StringComparer.Ordinal)];
        if (nodes.Length == 0)
        {
            yield break;
        }

        bool isFailover = plan.State is VolumeState.TakingOver or VolumeState.Promoting;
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

        /// <param name="plan">Its actions wait for agents.</param>
        /// <param name="volumeNamespace">Of the volume.</param>
        /// <returns>For whom too many wait; null: go on.</returns>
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
