using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Finds the grains in which the disks differ, by their digests. Calls may overlap, and share one connection.</summary>
/// <remarks>
/// Like <see cref="CommonHoles"/>, it needs no range lock. A byte that the guest does not write is compared exactly. A byte that it writes
/// goes to both disks. It reads through the page caches, so equal grains are durable only after a flush of both disks.
/// </remarks>
/// <param name="localCalls">Lists the calls to the local disk, if a hang must cause a failover.</param>
internal sealed class DiskComparison(IBlockDevice local, PeerReplica secondary, OwnedTasks tasks, PendingCalls? localCalls) : IDisposable
{
    /// <summary>Each attempt may wait for a timeout, so copying is faster than more attempts.</summary>
    private const int MaxFailures = 3;

    private readonly SemaphoreSlim opening = new(1);
    private Connection? connection;

    /// <summary>Connections that have failed since the last digests arrived.</summary>
    private volatile int failures;

    /// <summary>False for QEMU, or a secondary whose connections keep failing. The first calls find that out.</summary>
    public bool IsAvailable => failures < MaxFailures;

    /// <param name="range">Whole grains, up to <see cref="DigestDevice.MaxRangeBytes"/>.</param>
    /// <returns>The parts of the range in disk order. Null if they are unknown, for example because a sector is unreadable.</returns>
    public async Task<List<ComparedRange>?> CompareAsync(BlockRange range)
    {
        if (await ConnectAsync() is not { } used)
        {
            return null;
        }

        // Not pooled, because an abandoned read may still write to it.
        byte[] theirs = new byte[GrainDigests.BytesFor(range.Length)];
        byte[] ours = new byte[theirs.Length];
        Task<bool> remote = TryReadAsync(used, DigestDevice.OffsetOf(range.Offset), theirs);
        BlockStatus own = await new GrainDigests(local, used.Key, localCalls).ComputeAsync(range, ours);
        if (!await remote)
        {
            return null;
        }

        failures = 0;
        return own == BlockStatus.Ok ? Split(range, ours, theirs) : null;
    }

    public void Dispose() => Close(connection);

    private static List<ComparedRange> Split(BlockRange range, ReadOnlySpan<byte> ours, ReadOnlySpan<byte> theirs)
    {
        const int DigestBytes = GrainDigests.DigestBytes;
        List<ComparedRange> parts = [];
        for (long at = range.Offset; at < range.End; at = parts[^1].Range.End)
        {
            int from = (int)GrainDigests.BytesFor(at - range.Offset);
            int equal = ours[from..].CommonPrefixLength(theirs[from..]) / DigestBytes;
            long end = Math.Min(at + (Math.Max(equal, 1L) * GrainDigests.GrainBytes), range.End);
            if (equal == 0 && parts is [.., { IsEqual: false } last])
            {
                parts[^1] = new(BlockRange.FromTo(last.Range.Offset, end), IsEqual: false);
            }
            else
            {
                parts.Add(new(BlockRange.FromTo(at, end), equal > 0));
            }
        }

        return parts;
    }

    private async Task<Connection?> ConnectAsync()
    {
        using Scope turn = await opening.LockAsync(CancellationToken.None);
        try
        {
            if (connection is null && IsAvailable)
            {
                if (await secondary.Link.OpenDigestsAsync(secondary.Stopped) is not { } device)
                {
                    failures = MaxFailures;
                    return null;
                }

                Connection opened = connection = new(device, new byte[GrainDigests.KeyBytes]);
                await TryReadAsync(opened, 0, opened.Key);
            }

            return connection;
        }
        catch (Exception e) when (e is ReplicationException or IOException or OperationCanceledException)
        {
            Interlocked.Increment(ref failures);
            return null;
        }
    }

    /// <summary>The next call reconnects after a failure, because a read that times out ends its connection.</summary>
    private async Task<bool> TryReadAsync(Connection used, long offsetBytes, byte[] destination)
    {
        try
        {
            if (await used.Digests.ReadAsync(offsetBytes, destination).AsTask().WaitAsync(secondary.Stopped) == BlockStatus.Ok)
            {
                return true;
            }
        }
        catch (OperationCanceledException)
        {
            // The secondary was detached.
        }

        Close(used);
        return false;
    }

    /// <summary>Does not wait, because closing is slow if the peer hangs.</summary>
    private void Close(Connection? used)
    {
        if (used is not null && ReferenceEquals(Interlocked.CompareExchange(ref connection, null, used), used))
        {
            Interlocked.Increment(ref failures);
            tasks.Own(Task.Run(async () => await used.Digests.DisposeAsync(), CancellationToken.None));
        }
    }

    private sealed record Connection(IBlockDevice Digests, byte[] Key);
}

internal readonly record struct ComparedRange(BlockRange Range, bool IsEqual);
