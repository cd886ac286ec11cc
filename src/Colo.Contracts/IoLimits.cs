namespace Colo.Contracts;

public sealed record IoLimits
{
    /// <summary>Maximum number of reads, writes and discards in a second. Flushes do not count. By default there is no limit.</summary>
    [Bounds(Min = "10")] // A guest's queue of 256 requests then empties within the 30 s after which Linux resets a SCSI disk.
    public int? OperationsPerSecond { get; init; }

    /// <summary>Maximum data that is read and written in a second, such as 100Mi. By default there is no limit.</summary>
    [Bounds(Min = "1Mi")]
    public ByteQuantity? BytesPerSecond { get; init; }
}
