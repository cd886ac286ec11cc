namespace Colo.Replication;

/// <summary>
/// Numbers the starts of a primary whose disk had lost its write cache. The numbers belong to the volume, because every attach passes them
/// to the secondary. So they reveal lost writes after any number of restarts, resyncs and promotions.
/// </summary>
/// <param name="Count">The number of the latest loss. It rises before that primary serves.</param>
/// <param name="LastUnrecovered">The number of the latest loss whose writes were given up instead of copied back, or 0.</param>
public readonly record struct CacheLosses(long Count, long LastUnrecovered)
{
    /// <summary>
    /// A random ID for the last time that a user accepted a disk, or none. That disk may lack flushed writes. A number would not do,
    /// because it may have been restored together with the disk.
    /// </summary>
    public GenerationId AcceptedDisk { get; init; }

    /// <summary>False if writes may be lost that a primary with the former numbers acknowledged and did not flush.</summary>
    public bool HasWritesOf(CacheLosses former) => LastUnrecovered <= former.Count;

    public CacheLosses GivenUp() => this with { LastUnrecovered = Count };
}
