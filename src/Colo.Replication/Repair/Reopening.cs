namespace Colo.Replication;

/// <summary>Asks the owner to reopen the primary. Only then can it reconnect and copy lost writes back.</summary>
/// <param name="before">See <see cref="PrimaryReplicaOptions.Reopens"/>.</param>
internal sealed class Reopening(int? before)
{
    /// <summary>Each follows a takeover timeout, so a connection that breaks in every recopy holds the guest for 10 minutes.</summary>
    private const int MaxCount = 20;

    private readonly TaskCompletionSource requested = new(TaskCreationOptions.RunContinuationsAsynchronously);
    private volatile int count = before ?? MaxCount;

    public Task Requested => requested.Task;

    /// <summary>The size to which the disk must grow in that reopen, or 0.</summary>
    public long SizeBytes { get; set; }

    /// <summary>Reopens since this disk last had every write. The next open continues the count.</summary>
    public int Count => count;

    public bool IsAllowed => count < MaxCount;

    public void Request() => requested.TrySetResult();

    public void Reset() => count = 0;

    public void AllowOnlyOne() => count = Math.Max(count, MaxCount - 1);
}
