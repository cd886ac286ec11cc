using System.Diagnostics;
using Npgsql;

namespace Colo.Cluster.Lab;

/// <summary>
/// Commits rows to PostgreSQL on whichever node runs it, and remembers each commit. Each node has a connection of its own, so a dead node
/// does not delay the next one.
/// </summary>
internal sealed class DatabaseClient : IAsyncDisposable
{
    /// <summary>The script for <see cref="Claim.ApplyAsync"/>. It resets the mode that fsGroup sets at each mount.</summary>
    public const string Server =
        """
        export PATH=$(echo /usr/lib/postgresql/*/bin | tr ' ' :):$PATH PGDATA=/data/postgres
        [[ -d $PGDATA ]] || { initdb --username=test --locale=C --auth=trust --wal-segsize=1 --no-sync; sync --file-system /data; }
        echo 'host all all all trust' >$PGDATA/pg_hba.conf
        chmod 700 $PGDATA
        exec postgres -h '*' -k '' -c shared_buffers=16MB -c max_wal_size=32MB -c min_wal_size=2MB
        """;

    /// <summary>At most a hundred commits a second, because the same machine runs the whole cluster.</summary>
    private static readonly TimeSpan ThinkTime = TimeSpan.FromMilliseconds(10);
    private static readonly TimeSpan ReconnectPause = TimeSpan.FromMilliseconds(100);

    private readonly CancellationTokenSource stop = new();
    private readonly List<(long Id, Node Node, long Timestamp)> commits = [];
    private readonly Task[] loops;
    private long lastId;
    private int errors;

    public DatabaseClient(IEnumerable<Node> nodes) => loops = [.. nodes.Select(node => Task.Run(() => CommitAsync(node)))];

    /// <summary>The number of commits that failed.</summary>
    public int Errors => Volatile.Read(ref errors);

    public int CommitCount => Commits.Length;

    /// <summary>The longest time between two commits.</summary>
    public TimeSpan LongestPause =>
        Commits.Zip(Commits.Skip(1)).Max(pair => Stopwatch.GetElapsedTime(pair.First.Timestamp, pair.Second.Timestamp));

    private (long Id, Node Node, long Timestamp)[] Commits
    {
        get
        {
            lock (commits)
            {
                return [.. commits];
            }
        }
    }

    /// <summary>Waits for 50 further commits, on any node but <paramref name="except"/>.</summary>
    public Task WaitForCommitsAsync(Node? except = null, TimeSpan? within = null)
    {
        const int Wanted = 50;
        int before = Commits.Length;
        return Poll.UntilAsync(
            $"{Wanted} commits",
            () => Task.FromResult(Commits.Skip(before).Count(commit => commit.Node != except) is < Wanted and var n ? $"{n}" : null),
            within);
    }

    /// <summary>Stops committing, and checks that the database on this node has every row.</summary>
    /// <param name="first">Only so many of the earliest commits are expected.</param>
    public async Task VerifyAsync(Node node, int first = int.MaxValue)
    {
        await DisposeAsync();
        long[] stored = await RowsAsync(node.Address);
        Commits.Take(first).Select(commit => commit.Id).Except(stored).ShouldBeEmpty("these commits were lost");
        Measurements.Add($"{Math.Min(first, CommitCount)} commits verified on {node.Name}");
    }

    public static async Task<long[]> RowsAsync(string address)
    {
        await using NpgsqlConnection connection = ConnectionTo(address);
        await connection.OpenAsync();
        await using NpgsqlCommand select = new("SELECT array_agg(id) FROM commits", connection);
        return (long[])(await select.ExecuteScalarAsync())!;
    }

    public static Task ExecuteAsync(Node node, string sql) => ExecuteAsync(node.Address, sql);

    public static async Task ExecuteAsync(string address, string sql)
    {
        await using NpgsqlConnection connection = ConnectionTo(address);
        await connection.OpenAsync();
        await using NpgsqlCommand command = new(sql, connection);
        await command.ExecuteNonQueryAsync();
    }

    public static Task WaitForServerAsync(Node node) => Poll.UntilAsync($"PostgreSQL answers on {node.Name}", async () =>
    {
        try
        {
            await ExecuteAsync(node, "SELECT 1");
            return null;
        }
        catch (Exception e) when (e is NpgsqlException or TimeoutException)
        {
            return e.Message;
        }
    });

    public async ValueTask DisposeAsync()
    {
        await stop.CancelAsync();
        await Task.WhenAll(loops);
    }

    /// <summary>A commit has no timeout, because it may wait for the disk. The keepalive ends a connection to a dead node.</summary>
    private static NpgsqlConnection ConnectionTo(string address) => new(
        $"Host={address};Username=test;Database=postgres;Pooling=false;SSL Mode=Disable;GSS Encryption Mode=Disable;"
        + $"Timeout={3 * ClusterSettings.Patience};Command Timeout=0;Cancellation Timeout=-1;"
        + "Tcp Keepalive=true;Tcp Keepalive Time=2;Tcp Keepalive Interval=1");

    private async Task CommitAsync(Node node)
    {
        while (!stop.IsCancellationRequested)
        {
            bool isConnected = false;
            try
            {
                await using NpgsqlConnection connection = ConnectionTo(node.Address);
                await connection.OpenAsync(stop.Token);
                isConnected = true;
                await ExecuteAsync(connection, "CREATE TABLE IF NOT EXISTS commits (id bigint PRIMARY KEY)");
                while (true)
                {
                    long id = Interlocked.Increment(ref lastId);
                    await ExecuteAsync(connection, FormattableString.Invariant($"INSERT INTO commits VALUES ({id})"));
                    lock (commits)
                    {
                        commits.Add((id, node, Stopwatch.GetTimestamp()));
                    }

                    await Task.Delay(ThinkTime, stop.Token);
                }
            }
            catch (Exception e) when (e is NpgsqlException or TimeoutException or OperationCanceledException)
            {
                Interlocked.Add(ref errors, isConnected && !stop.IsCancellationRequested ? 1 : 0);
                await Task.Delay(ReconnectPause);
            }
        }
    }

    private async Task ExecuteAsync(NpgsqlConnection connection, string sql)
    {
        await using NpgsqlCommand command = new(sql, connection);
        await command.ExecuteNonQueryAsync(stop.Token);
    }
}
