namespace Colo.Nbd.Server;

/// <summary>
/// Limits the established connections of several servers, because each needs up to two threads. At the limit, an export with fewer than
/// <see cref="Guaranteed"/> connections evicts one of the export that has the most. Thread-safe.
/// </summary>
/// <param name="maxCount">Must be at least <see cref="Guaranteed"/> times the number of exports.</param>
public sealed class ConnectionLimit(int maxCount)
{
    /// <summary>One connection for I/O, and one for reconnecting before the server detects that the first is dead.</summary>
    private const int Guaranteed = 2;

    private readonly Lock gate = new();

    /// <summary>Includes closed connections that still wait for their device.</summary>
    private readonly Dictionary<NbdConnection, ExportBudget> entered = [];

    internal bool TryEnter(NbdConnection connection, NbdExport export)
    {
        NbdConnection? replaced = null;
        lock (gate)
        {
            if (entered.Count >= maxCount)
            {
                IGrouping<ExportBudget, NbdConnection>? largest =
                    entered.Where(e => !e.Key.IsAborted).GroupBy(e => e.Value, e => e.Key).MaxBy(g => g.Count());
                if (largest is null || largest.Count() <= Guaranteed || entered.Values.Count(e => e == export.Budget) >= Guaranteed
                    || entered.Count >= 2 * maxCount)
                {
                    return false;
                }

                replaced = largest.MaxBy(c => c.Id);
            }

            entered[connection] = export.Budget;
        }

        replaced?.Abort();
        return true;
    }

    internal void Leave(NbdConnection connection)
    {
        lock (gate)
        {
            entered.Remove(connection);
        }
    }
}
