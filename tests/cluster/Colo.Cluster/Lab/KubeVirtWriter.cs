using System.Globalization;
using System.Net.Sockets;
using System.Text;
using Colo.Testing;

namespace Colo.Cluster.Lab;

/// <summary>
/// Sends records to the guest of eng/vm-guest, whose address changes with each pod. Each connection writes its own file, so a record
/// without an answer cannot make up for a lost one.
/// </summary>
internal sealed class KubeVirtWriter(string address) : IAsyncDisposable
{
    private static readonly TimeSpan ThinkTime = TimeSpan.FromMilliseconds(100);
    private static readonly TimeSpan ConnectTimeout = TimeSpan.FromSeconds(2);

    private readonly string file = Guid.NewGuid().ToString("N");
    private readonly CancellationTokenSource stop = new();
    private Task loop = Task.CompletedTask;
    private int acknowledged;

    public int Acknowledged => Volatile.Read(ref acknowledged);

    /// <summary>Returns null if the guest does not answer.</summary>
    public async Task<string?> AskAsync(string line)
    {
        using CancellationTokenSource connect = new(ConnectTimeout), answer = new(Poll.StepTimeout);
        try
        {
            using TcpClient client = new();
            await client.ConnectAsync(address, RecordClient.Port, connect.Token);
            using StreamReader reader = new(client.GetStream());
            return await ExchangeAsync(reader, line, answer.Token);
        }
        catch (Exception e) when (e is SocketException or IOException or OperationCanceledException)
        {
            return null;
        }
    }

    /// <summary>Returns after 20 records. The writer continues until its connection ends.</summary>
    public Task StartAsync()
    {
        loop = Task.Run(SendAsync, stop.Token);
        return Poll.UntilAsync("the guest stores records", async () =>
        {
            await (loop.IsCompleted ? loop : Task.CompletedTask);
            return Acknowledged >= 20 ? null : Acknowledged.ToString(CultureInfo.InvariantCulture);
        });
    }

    /// <summary>Stops, and lets the successor's guest count this writer's records on its disk.</summary>
    public async Task VerifyAsync(KubeVirtWriter successor)
    {
        await DisposeAsync();
        (await CountStoredAsync(successor)).ShouldBeInRange(Acknowledged, Acknowledged + 1);
    }

    /// <summary>Counts this writer's records on the successor's disk. Returns null if their file does not exist.</summary>
    public async Task<int?> FindStoredAsync(KubeVirtWriter successor) =>
        (await successor.AskAsync("run ls /data")).ShouldNotBeNull().Split(' ').Contains(file) ? await CountStoredAsync(successor) : null;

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

    private async Task<int> CountStoredAsync(KubeVirtWriter successor) =>
        int.Parse((await successor.AskAsync($"check {file}")).ShouldNotBeNull(), CultureInfo.InvariantCulture);

    private async Task SendAsync()
    {
        using TcpClient client = new() { NoDelay = true };
        await client.ConnectAsync(address, RecordClient.Port, stop.Token);
        using StreamReader reader = new(client.GetStream());
        while (true)
        {
            string record = FormattableString.Invariant($"{file} {Acknowledged}");
            (await ExchangeAsync(reader, record, stop.Token)).ShouldBe(record);
            Interlocked.Increment(ref acknowledged);
            await Task.Delay(ThinkTime, stop.Token);
        }
    }
}
