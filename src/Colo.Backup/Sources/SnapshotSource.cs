using Colo.Backup.Restic;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;

namespace Colo.Backup.Sources;

/// <summary>Reads each block of a snapshot from any copy that can read it, and reconnects after a failure. Thread-safe.</summary>
/// <param name="locations">Returns the copies that the caller has named last.</param>
internal sealed class SnapshotSource(AgentConnections agents, Func<IReadOnlyList<SnapshotLocation>> locations, TimeProvider time)
    : IAsyncDisposable
{
    private const int RequestAttempts = 4;

    /// <summary>A restarted agent has a new export. Waiting a minute for the caller to name it is cheaper than reading all again.</summary>
    private const int ReconnectAttempts = 30;

    private static readonly TimeSpan ReconnectPause = TimeSpan.FromSeconds(2);

    private readonly SemaphoreSlim connecting = new(1, 1);
    private readonly List<BlockRange> unreadable = [];

    /// <summary>Ends all connections. The first cancelled request does that, because the upload then ends.</summary>
    private readonly CancellationTokenSource aborted = new();
    private Connection? current;
    private BackupException? lost;

    public long SizeBytes { get; private set; }

    /// <summary>The ranges that were read as zeroes, because no copy can read them.</summary>
    public List<BlockRange> Unreadable
    {
        get
        {
            lock (unreadable)
            {
                return BlockRange.Join(unreadable);
            }
        }
    }

    /// <param name="sizeBytes">The size that the snapshot must have, or 0.</param>
    public async Task OpenAsync(long sizeBytes, CancellationToken token)
    {
        SizeBytes = sizeBytes;
        current = await ConnectAsync(avoided: null, token);
        SizeBytes = current.Device.LengthBytes;
    }

    public Task ReadAsync(long offsetBytes, Memory<byte> destination, CancellationToken token) => RequestAsync(
        async used =>
        {
            List<BlockRange> missing = [];
            if (!await used.Device.TryReadAsync(offsetBytes, destination, missing))
            {
                return $"no node that answers can read the snapshot at offset {offsetBytes}";
            }

            if (missing.Count > 0 && !used.HasAllCopies)
            {
                return $"it waits for another copy, because {used.Location.Node} cannot read {Gaps.Name(BlockRange.Join(missing))}";
            }

            lock (unreadable)
            {
                unreadable.AddRange(BlockRange.Join(missing));
            }

            return null;
        },
        token);

    /// <summary>Reports each part of the range that is not known to be zero.</summary>
    public async Task ListDataAsync(BlockRange range, Action<BlockRange> data, CancellationToken token)
    {
        for (long at = range.Offset; at < range.End;)
        {
            List<BlockExtent> extents = [];
            await RequestAsync(
                async used => await used.Device.GetExtentsAsync(BlockRange.FromTo(at, range.End), extents) == BlockStatus.Ok
                    ? null
                    : $"no node that answers can list the snapshot's extents at offset {at}",
                token);
            extents.FindAll(extent => !extent.Kind.HasFlag(ExtentKind.Zero)).ForEach(extent => data(extent.Range));
            at = extents[^1].Range.End;
        }
    }

    /// <summary>Reports each range in which the snapshot may differ from another one.</summary>
    /// <returns>False if no copy can list them all. Some may have been reported.</returns>
    public async Task<bool> TryListChangesAsync(string otherId, Action<BlockRange> changed, CancellationToken token)
    {
        foreach (SnapshotLocation location in locations())
        {
            try
            {
                await using NbdClientDevice changes = await agents.ConnectAsync(location, location.ChangesSince(otherId), token);
                await using CancellationTokenRegistration abort = token.Register(changes.Abort);
                List<BlockExtent> extents = [];
                long at = 0;
                while (at < SizeBytes && await changes.GetExtentsAsync(BlockRange.FromTo(at, SizeBytes), extents) == BlockStatus.Ok)
                {
                    await Task.Yield();
                    extents.FindAll(extent => extent.Kind == ExtentKind.Data).ForEach(extent => changed(extent.Range));
                    at = extents[^1].Range.End;
                    extents.Clear();
                }

                if (at == SizeBytes)
                {
                    return true;
                }
            }
            catch (NbdClientException)
            {
                // This copy is down, or lacks the other snapshot.
            }
        }

        token.ThrowIfCancellationRequested();
        return false;
    }

    public async ValueTask DisposeAsync()
    {
        await (current?.Device.DisposeAsync() ?? default);
        aborted.Dispose();
    }

    /// <param name="request">Returns why it has failed, or null.</param>
    private async Task RequestAsync(Func<Connection, Task<string?>> request, CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            Connection used = Volatile.Read(ref current)!;
            string? fault;
            using (token.Register(aborted.Cancel))
            {
                fault = await request(used);

                // Leave the connection's thread.
                await Task.Yield();
            }

            token.ThrowIfCancellationRequested();
            if (fault is null)
            {
                return;
            }

            if (attempt == RequestAttempts)
            {
                throw new BackupException(FailureReason.SourceUnavailable, fault);
            }

            await ReplaceAsync(used, token);
        }
    }

    private async Task ReplaceAsync(Connection failed, CancellationToken token)
    {
        using SemaphoreHold hold = await SemaphoreHold.TakeAsync(connecting, token);
        await failed.Device.DisposeAsync();
        for (int attempt = 1; ReferenceEquals(current, failed); attempt++)
        {
            try
            {
                current = lost is null ? await ConnectAsync(failed.Location.Address, token) : throw lost;
            }
            catch (BackupException e) when (lost is null)
            {
                lost = attempt == ReconnectAttempts ? e : null;
                await Task.Delay(ReconnectPause, time, token);
            }
        }
    }

    private async Task<Connection> ConnectAsync(string? avoided, CancellationToken token)
    {
        List<string> faults = [];
        SnapshotLocation[] all = [.. locations()];
        foreach (SnapshotLocation location in all.OrderBy(location => location.Address == avoided))
        {
            try
            {
                NbdClientDevice device = await agents.ConnectAsync(location, location.Export, token);
                if (device.LengthBytes > 0 && (SizeBytes == 0 || device.LengthBytes == SizeBytes))
                {
                    IEnumerable<SnapshotLocation> others = all.Where(other => !ReferenceEquals(other, location));
                    RedundantDevice copies = new(new RemoteCopy(device, aborted.Token), others.Select(Opener), aborted.Token);
                    return new(location, copies, HasAllCopies: Array.TrueForAll(all, each => each.AllNodesAnswer));
                }

                faults.Add($"{location.Node}: it has {device.LengthBytes} bytes instead of {SizeBytes}");
                await device.DisposeAsync();
            }
            catch (NbdClientException e)
            {
                faults.Add($"{location.Node}: {e.Message}");
            }
        }

        throw new BackupException(
            FailureReason.SourceUnavailable,
            faults.Count == 0
                ? "no node that holds the snapshot is available"
                : $"cannot read the snapshot from {string.Join("; ", faults)}");
    }

    private Func<CancellationToken, Task<IBlockDevice?>> Opener(SnapshotLocation location) => async stop =>
    {
        try
        {
            return new RemoteCopy(await agents.ConnectAsync(location, location.Export, stop), stop);
        }
        catch (NbdClientException)
        {
            return null;
        }
    };

    /// <param name="Location">The copy that is read first.</param>
    private sealed record Connection(SnapshotLocation Location, RedundantDevice Device, bool HasAllCopies);
}
