using System.Net;
using Colo.Backup.Stores;
using Colo.Contracts;

namespace Colo.Backup.Restic;

/// <summary>A shared lock, which keeps `restic prune` from deleting the blobs that an upload relies on.</summary>
/// <remarks>
/// restic does not start a prune while a lock file exists, however old it is. `restic unlock` must delete it first. So if this lock's file
/// still exists, no prune has run since it was taken. That holds whatever the clocks say.
/// </remarks>
internal sealed class RepositoryLock : IAsyncDisposable
{
    private const string OwnUser = "colo-backup";

    /// <summary>The same times as in restic.</summary>
    private static readonly TimeSpan RefreshInterval = TimeSpan.FromMinutes(5), StaleAge = TimeSpan.FromMinutes(30);

    /// <summary>A lock that cannot be deleted in this time is left to the next upload or prune.</summary>
    private static readonly TimeSpan ReleaseTimeout = TimeSpan.FromSeconds(5);

    private readonly Repository repository;
    private readonly TimeProvider time;
    private readonly SemaphoreSlim replacing = new(1, 1);
    private readonly CancellationTokenSource released = new();
    private readonly Task refreshing;
    private string name;

    private RepositoryLock(Repository repository, TimeProvider time, string name)
    {
        (this.repository, this.time, this.name) = (repository, time, name);
        refreshing = RefreshAsync(released.Token);
    }

    /// <summary>No other process had a lock when this one was taken.</summary>
    public bool WasAlone { get; private set; }

    /// <summary>The caller must be this process's only writer of the repository.</summary>
    public static async Task<RepositoryLock> TakeAsync(Repository repository, TimeProvider time, CancellationToken token)
    {
        RepositoryLock taken = new(repository, time, await WriteAsync(repository, time, token));
        try
        {
            // Both sides write first and look afterwards, so at least one sees the other.
            List<LockFile> others = await RemoveStaleAsync(repository, time, taken.name, token);
            taken.WasAlone = others.Count == 0;
            return others.Find(other => other.Exclusive) is { } holder
                ? throw new BackupException(
                    FailureReason.RepositoryLocked,
                    $"restic on {holder.Hostname} holds an exclusive lock of {repository.Path} (last renewed at {holder.Time:u})")
                : taken;
        }
        catch
        {
            await taken.DisposeAsync();
            throw;
        }
    }

    /// <summary>Removes old locks and those of our ended uploads. The caller must be this process's only writer there.</summary>
    /// <returns>The locks that remain, except <paramref name="own"/>.</returns>
    public static async Task<List<LockFile>> RemoveStaleAsync(
        Repository repository, TimeProvider time, string? own, CancellationToken token, int attempts = 3)
    {
        List<LockFile> held = [];
        foreach (StoredFile file in (await repository.ListAsync(Repository.Locks, token)).Where(f => f.Name != own && f.LengthBytes > 0))
        {
            if (await TryReadAsync(repository, file, token) is not { } other)
            {
                // Its holder may have replaced it with a file that the listing lacks.
                return attempts > 1
                    ? await RemoveStaleAsync(repository, time, own, token, attempts - 1)
                    : throw new BackupException(FailureReason.RepositoryLocked, $"the lock {file.Name} is listed, but cannot be read");
            }

            // A container can have the host's name without seeing its processes. Only our own uploads notice that their lock is gone.
            bool hasEnded = other is { Username: OwnUser, Exclusive: false } && other.Hostname == Dns.GetHostName()
                && (other.Pid == Environment.ProcessId || !Directory.Exists($"/proc/{other.Pid}"));
            if (hasEnded || time.GetUtcNow() - other.Time > StaleAge)
            {
                await repository.DeleteAsync(Repository.Locks, file.Name, token);
            }
            else
            {
                held.Add(other);
            }
        }

        return held;
    }

    /// <summary>Throws if a prune may have run since the lock was taken.</summary>
    public async Task ConfirmAsync(CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(replacing, token);
        if (!await ExistsAsync(token))
        {
            throw new BackupException(
                FailureReason.RepositoryLocked, $"the lock of {repository.Path} was removed during the upload, so it starts again");
        }
    }

    public async ValueTask DisposeAsync()
    {
        await released.CancelAsync();
        await refreshing.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        using CancellationTokenSource limit = new(ReleaseTimeout);
        await repository.DeleteAsync(Repository.Locks, name, limit.Token).ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        released.Dispose();
    }

    /// <summary>A damaged file counts as an exclusive lock from the time when it was stored.</summary>
    private static async Task<LockFile?> TryReadAsync(Repository repository, StoredFile file, CancellationToken token)
    {
        try
        {
            return await repository.TryReadDocumentAsync(Repository.Locks, file, ResticJson.Read<LockFile>, token);
        }
        catch (BackupException e) when (e.IsBadFile)
        {
            return new(file.Written, Exclusive: true, "an unknown host", "", 0);
        }
    }

    private static async Task<string> WriteAsync(Repository repository, TimeProvider time, CancellationToken token)
    {
        LockFile file = new(time.GetUtcNow(), Exclusive: false, Dns.GetHostName(), OwnUser, Environment.ProcessId);
        return (await repository.WriteAsync(Repository.Locks, repository.SealDocument(ResticJson.Write(file)), token)).ToString();
    }

    private async Task<bool> ExistsAsync(CancellationToken token) =>
        (await repository.ListAsync(Repository.Locks, token)).Exists(file => file.Name == name);

    private async Task RefreshAsync(CancellationToken token)
    {
        while (true)
        {
            await Task.Delay(RefreshInterval, time, token);
            using SemaphoreHold hold = await SemaphoreHold.TakeAsync(replacing, token);
            try
            {
                // The new file continues the lock only if both have existed at the same time.
                string obsolete = await WriteAsync(repository, time, token);
                if (await ExistsAsync(token))
                {
                    (name, obsolete) = (obsolete, name);
                }

                await repository.DeleteAsync(Repository.Locks, obsolete, token);
            }
            catch (BackupException)
            {
                // The former file still counts, and the next round tries again.
            }
        }
    }
}

internal sealed record LockFile(DateTimeOffset Time, bool Exclusive, string Hostname, string Username, int Pid);
