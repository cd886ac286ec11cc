namespace Colo.Operator.Vms;

/// <summary>Limits the writes of one VM's status that leave its record as it is. Otherwise each report of a node could cause one.</summary>
internal sealed class StatusBudget(TimeProvider time)
{
    /// <summary>Enough for a failover and the next protection.</summary>
    public const int Burst = 10;

    private const double WritesPerSecond = 1;

    private double left = Burst;
    private long countedAt = time.GetTimestamp();

    public bool TryTake()
    {
        long now = time.GetTimestamp();
        (left, countedAt) = (Math.Min(Burst, left + (time.GetElapsedTime(countedAt, now).TotalSeconds * WritesPerSecond)), now);
        bool isAllowed = left >= 1;
        left -= isAllowed ? 1 : 0;
        return isAllowed;
    }
}
