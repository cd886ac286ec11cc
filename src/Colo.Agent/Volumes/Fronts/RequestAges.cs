namespace Colo.Agent.Volumes;

/// <summary>Detects a stalled request without reading a clock. Counts pending requests by the poll interval in which they began.</summary>
internal sealed class RequestAges
{
    private readonly int[] pendingByAge = new int[2];
    private volatile int currentAge;

    /// <summary>Returns the argument for <see cref="End"/>.</summary>
    public int Begin()
    {
        int age = currentAge;
        Interlocked.Increment(ref pendingByAge[age]);
        return age;
    }

    public void End(int age) => Interlocked.Decrement(ref pendingByAge[age]);

    /// <summary>True if a request has been pending since before the previous call.</summary>
    public bool HasOldRequest()
    {
        int older = 1 - currentAge;
        if (Volatile.Read(ref pendingByAge[older]) > 0)
        {
            return true;
        }

        currentAge = older;
        return false;
    }
}
