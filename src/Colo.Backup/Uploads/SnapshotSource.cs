using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;

namespace Colo.Backup.Uploads;

/// <summary>Reads a snapshot from any of its copies. If one fails, it continues with the next. Thread-safe.</summary>
/// <param name="locations">Returns the copies that the caller has named last.</param>
internal sealed class SnapshotSource(AgentConnections agents, Func<IReadOnlyList<SnapshotLocation>> locations, TimeProvider time)
    : IAsyncDisposable
{
    private const int RequestAttempts = 4;

    /// <summary>A restarted agent has a new export. Waiting a minute for the caller to name it is cheaper than reading all again.</summary>
    private const int ReconnectAttempts = 30;

    private static readonly TimeSpan ReconnectPause = TimeSpan.FromSeconds(2);

    private readonly SemaphoreSlim connecting = new(1, 1);
    private Connection? current;
    private BackupException? lost;

    public long SizeBytes { get; private set; }

    /// <param name="sizeBytes">The size that the snapshot must have, or 0.</param>
    public async Task OpenAsync(long sizeBytes, CancellationToken token)
    {
        SizeBytes = sizeBytes;
        current = await ConnectAsync(avoided: null, token);
        SizeBytes = current.Device.LengthBytes;
    }

    public Task ReadAsync(long offsetBytes, Memory<byte> destination, CancellationToken token) =>
        RequestAsync(offsetBytes, device => device.ReadAsync(offsetBytes, destination), token);

    /// <summary>Returns the extents at the start of the range.</summary>
    public async Task<List<BlockExtent>> GetExtentsAsync(BlockRange range, CancellationToken token)
    {
        List<BlockExtent> extents = [];
        await RequestAsync(
            range.Offset,
            device =>
            {
                extents.Clear();
                return device.GetExtentsAsync(range, extents);
            },
            token);
        return extents;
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

    public ValueTask DisposeAsync() => current?.Device.DisposeAsync() ?? default;

    private async Task RequestAsync(long offsetBytes, Func<NbdClientDevice, ValueTask<BlockStatus>> request, CancellationToken token)
    {
        for (int attempt = 1; ; attempt++)
        {
            Connection used = Volatile.Read(ref current)!;
            BlockStatus status;
            using (token.Register(used.Device.Abort))
            {
                status = await request(used.Device);

                // Leave the connection's thread.
                await Task.Yield();
            }

            token.ThrowIfCancellationRequested();
            if (status == BlockStatus.Ok)
            {
                return;
            }

            if (attempt == RequestAttempts)
            {
                throw new BackupException(
                    FailureReason.SourceUnavailable, $"{used.Location.Node} cannot read the snapshot at offset {offsetBytes}: {status}");
            }

            await ReplaceAsync(used, token);
        }
    }

    private async Task ReplaceAsync(Connection failed, CancellationToken token)
    {
        await connecting.WaitAsync(token);
        try
        {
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
        finally
        {
            connecting.Release();
        }
    }

    private async Task<Connection> ConnectAsync(string? avoided, CancellationToken token)
    {
        List<string> faults = [];
        foreach (SnapshotLocation location in locations().OrderBy(location => location.Address == avoided))
        {
            try
            {
                NbdClientDevice device = await agents.ConnectAsync(location, location.Export, token);
                if (device.LengthBytes > 0 && (SizeBytes == 0 || device.LengthBytes == SizeBytes))
                {
                    return new(location, device);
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

    private sealed record Connection(SnapshotLocation Location, NbdClientDevice Device);
}
