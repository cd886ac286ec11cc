using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Replication;

/// <summary>The job that a request for a verify starts: a comparison, the read of an only copy, or a user's choice.</summary>
/// <param name="stopped">Interrupts it.</param>
internal abstract class VerifyJob(string id, PrimaryContext context, long totalBytes, CancellationToken stopped) : IPeerVerify
{
    /// <summary>A broken connection may end a request before the replica notices that the secondary is lost.</summary>
    private static readonly TimeSpan LossIsNoticedWithin = TimeSpan.FromSeconds(1);

    private readonly DateTimeOffset started = context.Time.GetUtcNow();
    private VerifyProgress? ended;

    public string Id => id;

    public required ResyncLimit Limit { get; init; }

    public long DifferentBytes { get; protected set; }

    /// <inheritdoc cref="BlockSaver.UnsavedBytes"/>
    public virtual long UnsavedBytes => 0;

    public virtual BlockRange? LateRange => null;

    public VerifyProgress Progress => Volatile.Read(ref ended) ?? Measure(VerifyState.Running, null, null);

    protected PrimaryContext Context => context;

    protected CancellationToken Stopped => stopped;

    protected long CheckedBytes { get; set; }

    protected long RepairedBytes { get; set; }

    protected long? FirstDifference { get; set; }

    /// <summary>Returns false if it has ended before it has done all that it can.</summary>
    /// <param name="interrupted">Called before the progress shows that.</param>
    public async Task<bool> RunAsync(Action interrupted)
    {
        try
        {
            (VerifyState state, string? message) = await context.Tasks.GuardAsync(new ValueTask<(VerifyState, string?)>(WorkAsync()));
            End(state, message);
            return true;
        }
        catch (OperationCanceledException)
        {
            interrupted();
            End(VerifyState.Interrupted, $"the secondary is no longer attached, or the primary was closed: {context.Serve.Reason}");
        }
        catch (Exception e)
        {
            // Catch everything. A verify that stays Running would block the next one.
            await Task.Delay(LossIsNoticedWithin, context.Time, stopped).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
            interrupted();
            End(stopped.IsCancellationRequested ? VerifyState.Interrupted : VerifyState.Failed, Cause.Of(e));
        }

        return false;
    }

    protected abstract Task<(VerifyState State, string? Message)> WorkAsync();

    /// <summary>
    /// The cache hides damage on the medium. It is dropped only if checksums cover the disk, because unnoticed damage would otherwise
    /// replace the right content that the cache and the other copy have.
    /// </summary>
    protected static async Task ExposeMediumAsync(OwnDisk disk, long offsetBytes)
    {
        if (offsetBytes % ChecksumDevice.DropCacheBytes == 0
            && disk.Checksums is { } sums && sums.Report().CoveredBytes == sums.LengthBytes)
        {
            await sums.DropCacheAsync(new BlockRange(offsetBytes, 1).ExpandTo(ChecksumDevice.DropCacheBytes, sums.LengthBytes));
        }
    }

    /// <summary>Null if all are null.</summary>
    protected static string? Sentences(params string?[] parts) =>
        string.Join(". Also, ", parts.OfType<string>().Distinct()) is { Length: > 0 } text ? text : null;

    private void End(VerifyState state, string? failure) => Volatile.Write(ref ended, Measure(state, context.Time.GetUtcNow(), failure));

    private VerifyProgress Measure(VerifyState state, DateTimeOffset? end, string? failure) =>
        new(id, state, CheckedBytes, totalBytes, DifferentBytes, FirstDifference, started, end, failure, RepairedBytes)
        {
            IsOfSingleCopy = this is SingleCopyScan,
        };
}
