using System.Diagnostics;
using System.Net.Sockets;
using System.Text;

namespace Colo.Testing;

/// <summary>Sends numbered records to the guest of eng/vm-guest over one TCP connection. It never reconnects.</summary>
public sealed class RecordClient : IAsyncDisposable
{
    /// <summary>The guest stores the records in a file of this name.</summary>
    public const string FileName = "records";
    public const string GuestAddress = "10.77.0.10";
    public const int Port = 7;

    /// <summary>At most 20 records a second, because the same machine emulates two VMs and runs the whole cluster.</summary>
    private static readonly TimeSpan ThinkTime = TimeSpan.FromMilliseconds(50);

    /// <summary>A guest that boots does not answer. A short timeout avoids TCP's growing pauses between attempts.</summary>
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(2);

    /// <summary>Only detects a hang. It includes a takeover on an emulated node, and TCP's pause after it.</summary>
    private static readonly TimeSpan Patience = TimeSpan.FromMinutes(6);

    private readonly CancellationTokenSource stop = new();
    private readonly List<long> answers = [];
    private readonly Task loop;

    public RecordClient() => loop = Task.Run(SendAsync);

    public int Batch { get; init; } = 20;

    /// <summary>The number of records that the guest has stored and answered.</summary>
    public int Acknowledged => Answers.Length;

    private long[] Answers
    {
        get
        {
            lock (answers)
            {
                return [.. answers];
            }
        }
    }

    public static string Record(int number) => FormattableString.Invariant($"{FileName} {number}");

    /// <summary>Sends one line over a connection of its own. Returns null if the guest does not answer.</summary>
    public static async Task<string?> AskAsync(string line, TimeSpan? answerTimeout = null)
    {
        using CancellationTokenSource timeout = new(ConnectTimeout);
        try
        {
            using TcpClient client = new();
            await client.ConnectAsync(GuestAddress, Port, timeout.Token);
            timeout.CancelAfter(answerTimeout ?? ConnectTimeout);
            using StreamReader reader = new(client.GetStream());
            return await ExchangeAsync(reader, line, timeout.Token);
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>Injects a fault under load, and waits until the connection answers again.</summary>
    /// <returns>The longest time between two answers.</returns>
    public async Task<TimeSpan> LongestPauseAsync(Func<Task> fault)
    {
        await WaitForRecordsAsync();
        int first = Acknowledged - 1;
        await fault();
        await WaitForRecordsAsync();
        long[] times = Answers[first..];
        return times.Zip(times.Skip(1)).Max(pair => Stopwatch.GetElapsedTime(pair.First, pair.Second));
    }

    /// <summary>Waits for a batch of further answers. Throws if the connection has ended.</summary>
    public async Task WaitForRecordsAsync()
    {
        int wanted = Acknowledged + Batch;
        Eventually.Bound = Patience;
        await Eventually.TrueAsync(() => loop.IsCompleted || Acknowledged >= wanted, $"{wanted} records are answered");
        await (loop.IsCompleted ? loop : Task.CompletedTask);
    }

    public async ValueTask DisposeAsync()
    {
        await stop.CancelAsync();
        await loop.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
    }

    private static async Task<string?> ExchangeAsync(StreamReader reader, string line, CancellationToken token)
    {
        await reader.BaseStream.WriteAsync(Encoding.ASCII.GetBytes(line + "\n"), token);
        return await reader.ReadLineAsync(token);
    }

    private async Task SendAsync()
    {
        using TcpClient client = new() { NoDelay = true };
        await client.ConnectAsync(GuestAddress, Port, stop.Token);
        using StreamReader reader = new(client.GetStream());
        for (int number = 0; ; number++)
        {
            if (await ExchangeAsync(reader, Record(number), stop.Token) is var answer && answer != Record(number))
            {
                throw new IOException($"the guest has answered '{answer}' to record {number}");
            }

            lock (answers)
            {
                answers.Add(Stopwatch.GetTimestamp());
            }

            await Task.Delay(ThinkTime, stop.Token);
        }
    }
}
