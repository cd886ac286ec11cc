using System.Collections.Concurrent;
using Colo.Contracts;
using Colo.Operator.Backups;
using Colo.Operator.Cluster;

namespace Colo.Operator.Standbys;

/// <summary>The state that one Standby keeps between its passes. It is safe to lose.</summary>
/// <param name="listed">Called when a listing has ended.</param>
internal sealed class StandbySession(TimeProvider time, Action listed)
{
    public static readonly TimeSpan ListInterval = TimeSpan.FromSeconds(10);

    private readonly ConcurrentDictionary<string, (Task<Finding?> Result, long At)> findings = new(StringComparer.Ordinal);
    private Task<ListBackupsReply>? running;
    private long? begunAt;
    private string cause = "";

    /// <summary>The last listing that has succeeded.</summary>
    public ListBackupsReply Listing { get; private set; } = new();

    /// <summary>Why the last listing has failed, or null.</summary>
    public BackupFailure? Failure { get; private set; }

    /// <summary>A listing has begun and ended since the last <see cref="Outdate"/>.</summary>
    public bool IsListed { get; private set; }

    public TimeSpan WaitedForListing => IsListed || begunAt is not { } begun ? TimeSpan.Zero : time.GetElapsedTime(begun);

    /// <summary>Forgets all that may be older than a new spec, or than a step of a request.</summary>
    /// <returns>False if the cause is that of the last call.</returns>
    public bool Outdate(string newCause)
    {
        if (newCause == cause)
        {
            return false;
        }

        (cause, running, begunAt, IsListed) = (newCause, null, null, false);
        findings.Clear();
        return true;
    }

    /// <summary>Takes the result of a listing, and begins the next one if it is due. A slow target holds up no pass.</summary>
    public void Poll(Func<Task<ListBackupsReply>> list)
    {
        if (running is { IsCompleted: true })
        {
            Task<ListBackupsReply> ended = running;
            running = null;
            ListBackupsReply reply = ended.GetAwaiter().GetResult();

            // With a wrong password, an empty list would look like an empty target.
            Failure = reply.Failure ?? (reply.Backups.Count == 0 ? reply.Skipped.Values.FirstOrDefault() : null);
            (Listing, IsListed) = (Failure is null ? reply : Listing, true);
        }

        if (running is null && (begunAt is not { } begun || time.GetElapsedTime(begun) >= ListInterval))
        {
            (running, begunAt) = (list(), time.GetTimestamp());
            _ = running.ContinueWith(_ => listed(), TaskScheduler.Default);
            findings.RemoveWhere(known => time.GetElapsedTime(known.Value.At) >= ListInterval);
        }
    }

    public Task<Finding?> RememberAsync(string key, Func<Task<Finding?>> find) => findings.AddOrUpdate(
        key, _ => (find(), time.GetTimestamp()), (_, known) => known.Result.IsFaulted ? (find(), time.GetTimestamp()) : known).Result;

    public string? AwaitedListing() => !IsListed ? "The target has not answered yet"
        : Failure is { } failure ? $"The target fails ({failure.Reason}): {BackupConnection.TextOf(failure).TrimEnd('.')}"
        : null;
}
