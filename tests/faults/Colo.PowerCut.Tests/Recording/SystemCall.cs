namespace Colo.PowerCut.Tests;

/// <summary>
/// A recorded system call, with its arguments as strace prints them. The start and the end of each call are one step each. A call has no
/// end if its process was killed.
/// </summary>
public sealed record SystemCall(string Name, string[] Arguments, int Begin)
{
    public const int Never = int.MaxValue;

    public int End { get; init; } = Never;

    /// <summary>The return value. Negative on failure.</summary>
    public long Result { get; init; } = -1;

    public bool Succeeded => End != Never && Result >= 0;
}

/// <summary>The strace log: calls in order of completion, and the time of each step (nanoseconds since 1970).</summary>
public sealed record SystemCallLog(IReadOnlyList<SystemCall> Calls, IReadOnlyList<long> StepTimes);
