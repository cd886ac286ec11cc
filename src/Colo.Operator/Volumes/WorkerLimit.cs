using Colo.Control;
using Colo.Kubernetes;
using Colo.Operator.Options;

namespace Colo.Operator.Volumes;

/// <summary>
/// Limits how many workers wait for one node, so that a hung agent cannot block the operator. Failovers have separate slots, because other
/// calls may take long. One namespace never gets all slots, because a tenant can slow down its own calls. Thread-safe.
/// </summary>
/// <remarks>A volume that got no slot is queued again when one becomes free. Failovers come first, then the longest wait.</remarks>
internal sealed class WorkerLimit(OperatorOptions options, WorkQueue queue)
{
    private const string FailoversTo = "failovers to ";

    private readonly Lock gate = new();
    private readonly Dictionary<string, int> taken = new(StringComparer.Ordinal);
    private readonly Dictionary<ObjectKey, Waiter> waiters = [];

    /// <summary>A failover is running, or waits for a slot.</summary>
    public bool HasFailover
    {
        get
        {
            lock (gate)
            {
                return waiters.Values.Any(waiter => waiter.IsFailover)
                    || taken.Keys.Any(party => party.StartsWith(FailoversTo, StringComparison.Ordinal));
            }
        }
    }

    public Slot Open(ObjectKey volume) => new(this, volume);

    private IEnumerable<(string Party, int Max)> LimitsOf(VolumePlan plan, string volumeNamespace)
    {
        string[] nodes = [.. plan.Actions.Select(ActionExecutor.NodeOf).OfType<string>().Distinct(StringComparer.Ordinal)];
        if (nodes.Length == 0)
        {
            yield break;
        }

        bool isFailover = IsFailover(plan);
        if (!isFailover)
        {
            yield return ("other nodes", ThreeQuartersOf(options.Workers));
        }

        yield return ($"volumes of namespace {volumeNamespace}", ThreeQuartersOf(options.Workers));
        int ofNode = Math.Max(2, options.Workers / 4);
        foreach (string node in nodes)
        {
            string party = isFailover ? FailoversTo + node : node;
            yield return (party, ofNode);
            yield return ($"{party}, for volumes of namespace {volumeNamespace}", ThreeQuartersOf(ofNode));
        }
    }

    /// <summary>The second half of a switchover counts too, because no primary serves until then.</summary>
    private static bool IsFailover(VolumePlan plan) => plan.State is VolumeState.TakingOver or VolumeState.Promoting
        || (plan.Actions is [.., VolumeAction.Promote] && !plan.Actions.Any(a => a is VolumeAction.HoldWrites));

    private static int ThreeQuartersOf(int slots) => Math.Max(1, slots * 3 / 4);

    /// <summary>Exchanges the slots that a volume holds. It holds none if a limit is reached.</summary>
    private string? TryExchange((string Party, int Max)[] held, Waiter wanted)
    {
        lock (gate)
        {
            Count(held, -1);
            waiters.Remove(wanted.Volume, out Waiter? former);
            string? busy = FindBusy(wanted);
            if (busy is null)
            {
                Count(wanted.Limits, 1);
            }
            else
            {
                waiters[wanted.Volume] = wanted;
            }

            // A volume that was queued may no longer need its slot. The next one gets it.
            if ((held.Length > 0 && !held.SequenceEqual(wanted.Limits)) || former is { IsQueued: true })
            {
                QueueWaiters();
            }

            return busy;
        }
    }

    /// <summary>The volumes that are already queued count first, so that each free slot wakes only one.</summary>
    private void QueueWaiters()
    {
        List<Waiter> counted = [];
        Waiter[] fitting = [.. waiters.Values.Where(w => FindBusy(w) is null)];
        foreach (Waiter waiter in fitting.OrderBy(w => (!w.IsQueued, !w.IsFailover, w.Since)))
        {
            if (FindBusy(waiter) is null)
            {
                Count(waiter.Limits, 1);
                counted.Add(waiter);
            }
        }

        foreach (Waiter waiter in counted)
        {
            Count(waiter.Limits, -1);
            if (!waiter.IsQueued)
            {
                waiter.IsQueued = true;
                queue.Add(waiter.Volume);
            }
        }
    }

    private string? FindBusy(Waiter waiter) => Array.Find(waiter.Limits, l => taken.GetValueOrDefault(l.Party) >= l.Max).Party;

    private void Count((string Party, int Max)[] limits, int change)
    {
        foreach ((string party, _) in limits)
        {
            if ((taken[party] = taken.GetValueOrDefault(party) + change) == 0)
            {
                taken.Remove(party);
            }
        }
    }

    private sealed record Waiter(ObjectKey Volume, (string Party, int Max)[] Limits, long Since, bool IsFailover)
    {
        public bool IsQueued { get; set; }
    }

    /// <summary>Lasts for one reconcile. The volume waits afterwards only if its last <see cref="TryTake"/> has failed.</summary>
    public sealed class Slot(WorkerLimit owner, ObjectKey volume) : IDisposable
    {
        private (string Party, int Max)[] limits = [];
        private bool isWaiting;

        /// <summary>Replaces the slot of an earlier plan.</summary>
        /// <param name="waitingSince">A timestamp that orders the waiting volumes.</param>
        /// <returns>The node or namespace whose limit is reached. Null: the slot was taken.</returns>
        public string? TryTake(VolumePlan plan, long waitingSince)
        {
            (string Party, int Max)[] wanted = [.. owner.LimitsOf(plan, volume.Namespace)];
            string? busy = owner.TryExchange(limits, new(volume, wanted, waitingSince, IsFailover(plan)));
            isWaiting = busy is not null;
            limits = busy is null ? wanted : [];
            return busy;
        }

        public void Dispose()
        {
            if (!isWaiting)
            {
                owner.TryExchange(limits, new(volume, [], Since: 0, IsFailover: false));
                limits = [];
            }
        }
    }
}
