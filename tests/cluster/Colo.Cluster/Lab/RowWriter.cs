using Npgsql;

namespace Colo.Cluster.Lab;

/// <summary>Stores numbered rows in PostgreSQL at any of its addresses, and remembers the time of each acknowledgement.</summary>
internal sealed class RowWriter : IAsyncDisposable
{
    private const int Batch = 10;

    /// <summary>Each row has its own connection, which keeps an emulated guest busy.</summary>
    private static readonly TimeSpan ThinkTime = TimeSpan.FromMilliseconds(500);

    private readonly CancellationTokenSource stop = new();
    private readonly List<(long Number, DateTimeOffset Time)> rows = [];
    private readonly Task loop;
    private string server = "";

    public RowWriter(string[] addresses) => loop = Task.Run(() => WriteAsync(addresses));

    public (long Number, DateTimeOffset Time)[] Acknowledged
    {
        get
        {
            lock (rows)
            {
                return [.. rows];
            }
        }
    }

    /// <summary>Waits for a batch of rows after that time.</summary>
    /// <returns>The time of the first one.</returns>
    public async Task<DateTimeOffset> WaitForRowsAsync(DateTimeOffset after)
    {
        await Poll.UntilAsync(
            $"{Batch} rows are acknowledged",
            () => Task.FromResult(Acknowledged.Count(row => row.Time > after) is < Batch and var count ? $"{count}" : null),
            3 * Poll.StepTimeout);
        return Acknowledged.First(row => row.Time > after).Time;
    }

    /// <summary>The rows of the server that has acknowledged the last one.</summary>
    public Task<long[]> StoredAsync() => DatabaseClient.RowsAsync(Volatile.Read(ref server));

    public async ValueTask DisposeAsync()
    {
        await stop.CancelAsync();
        await loop;
    }

    private async Task WriteAsync(string[] addresses)
    {
        for (long number = 0; !stop.IsCancellationRequested; number++)
        {
            await Task.WhenAll(addresses.Select(address => TryStoreAsync(address, number)));
            await Task.Delay(ThinkTime);
        }
    }

    private async Task TryStoreAsync(string address, long number)
    {
        try
        {
            await DatabaseClient.ExecuteAsync(
                address,
                FormattableString.Invariant($"CREATE TABLE IF NOT EXISTS commits (id bigint); INSERT INTO commits VALUES ({number})"));
        }
        catch (Exception e) when (e is NpgsqlException or TimeoutException)
        {
            return;
        }

        Volatile.Write(ref server, address);
        lock (rows)
        {
            rows.Add((number, DateTimeOffset.UtcNow));
        }
    }
}
