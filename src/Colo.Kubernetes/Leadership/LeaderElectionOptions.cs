namespace Colo.Kubernetes;

public sealed record LeaderElectionOptions
{
    /// <summary>Maximum random factor on <see cref="RetryPeriod"/>, so that candidates do not poll together.</summary>
    public const double Jitter = 1.2;

    public required string Namespace { get; init; }

    public required string Name { get; init; }

    /// <summary>
    /// Must be unique among running candidates, like a pod's name. A candidate that finds its own identity in the Lease was restarted,
    /// and takes the Lease at once.
    /// </summary>
    public required string Identity { get; init; }

    /// <summary>Another candidate takes over after it has seen the Lease unchanged for this long.</summary>
    public TimeSpan LeaseDuration { get; init; } = TimeSpan.FromSeconds(15);

    /// <summary>A leader pauses if it cannot renew the Lease for this long.</summary>
    public TimeSpan RenewDeadline { get; init; } = TimeSpan.FromSeconds(10);

    public TimeSpan RetryPeriod { get; init; } = TimeSpan.FromSeconds(2);

    /// <summary>How long a shutdown waits for the work to end. After that, the Lease is not released and must expire.</summary>
    public TimeSpan ShutdownGrace { get; init; } = TimeSpan.FromSeconds(20);

    /// <summary>
    /// Given the holder and the time since its last renewal, returns whether other evidence shows that it failed. Its Lease is then taken
    /// after a third of the duration. Use this only if two leaders at once are harmless, because the holder may be alive until its
    /// deadline.
    /// </summary>
    public Func<string, TimeSpan, bool> IsHolderGone { get; init; } = static (_, _) => false;

    internal void EnsureValid()
    {
        ArgumentException.ThrowIfNullOrEmpty(Namespace);
        ArgumentException.ThrowIfNullOrEmpty(Name);
        ArgumentException.ThrowIfNullOrEmpty(Identity);
        if (RetryPeriod <= TimeSpan.Zero || RenewDeadline <= RetryPeriod || LeaseDuration <= RenewDeadline)
        {
            throw new ArgumentException(
                $"leader election needs 0 < RetryPeriod ({RetryPeriod}) < RenewDeadline ({RenewDeadline}) "
                + $"< LeaseDuration ({LeaseDuration})");
        }
    }
}
