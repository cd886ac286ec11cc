using System.Diagnostics;
using Colo.Blocks;
using Colo.Nbd.Client;

namespace Colo.Testing;

/// <summary>
/// A guest that writes over NBD until it is disposed, and records every write and acknowledgement in a <see cref="WriteJournal"/>.
/// It never resends a write, because that could hide a loss. Writers on several nodes can share one journal.
/// </summary>
public sealed class GuestWriter : IAsyncDisposable
{
    private const int DefaultSlots = 1024;
    private static readonly TimeSpan RetryDelay = TimeSpan.FromMilliseconds(20);
    private static readonly TimeSpan PollInterval = TimeSpan.FromMilliseconds(10);

    private readonly Func<Task<NbdEndpoint?>> findEndpoint;
    private readonly GuestWriterOptions options;
    private readonly CancellationTokenSource stop = new();
    private readonly SemaphoreSlim connecting = new(1);

    /// <summary>A worker holds one permit for each request. <see cref="PauseAsync"/> takes them all.</summary>
    private readonly SemaphoreSlim permits;
    private readonly Task[] workers;
    private readonly Lock timing = new();
    private NbdClientDevice? connection;
    private volatile string? lastError;
    private long acknowledged;
    private long reads;
    private long flushes;
    private long firstAck;
    private long lastAck;
    private TimeSpan longestGap;

    private GuestWriter(Func<Task<NbdEndpoint?>> findEndpoint, GuestWriterOptions options, WriteJournal journal)
    {
        (this.findEndpoint, this.options, Journal) = (findEndpoint, options, journal);
        permits = new(options.Workers, options.Workers);
        workers = [.. Enumerable.Range(0, options.Workers).Select(worker => Task.Run(() => WorkAsync(worker)))];
    }

    public WriteJournal Journal { get; }

    public long Acknowledged => Interlocked.Read(ref acknowledged);

    public long Reads => Interlocked.Read(ref reads);

    public long Flushes => Interlocked.Read(ref flushes);

    /// <summary>A Stopwatch timestamp, so it can be compared between writers. Null before the first acknowledgement.</summary>
    public long? FirstAck => Interlocked.Read(ref firstAck) is not 0 and var time ? time : null;

    public long? LastAck => Interlocked.Read(ref lastAck) is not 0 and var time ? time : null;

    /// <summary>The longest time without an acknowledgement since <see cref="ResetGap"/>, including a gap that has not ended.</summary>
    public TimeSpan LongestGap
    {
        get
        {
            lock (timing)
            {
                return LongestGapAt(Stopwatch.GetTimestamp());
            }
        }
    }

    private bool HasFailed => !options.Reconnect && lastError is not null;

    public static GuestWriter Start(string uri, GuestWriterOptions? options = null, WriteJournal? journal = null) =>
        Start(() => Task.FromResult<NbdEndpoint?>(NbdEndpoint.Parse(uri)), options, journal);

    /// <summary>Calls <paramref name="findEndpoint"/> before each connection attempt. It returns null if no node serves the disk.</summary>
    public static GuestWriter Start(
        Func<Task<NbdEndpoint?>> findEndpoint, GuestWriterOptions? options = null, WriteJournal? journal = null) =>
        new(findEndpoint, options ?? new(), journal ?? new(DefaultSlots));

    /// <summary>Waits for <paramref name="count"/> more acknowledgements. Throws if the writer fails or they do not come.</summary>
    public async Task WaitForWritesAsync(long count, string what = "the guest writes", Func<Task>? meanwhile = null)
    {
        long goal = Acknowledged + count;
        long start = Stopwatch.GetTimestamp();
        while (Acknowledged < goal)
        {
            await ThrowIfFailedAsync();
            if (Stopwatch.GetElapsedTime(start) > options.WaitTimeout)
            {
                throw new TimeoutException(
                    $"timed out after {options.WaitTimeout}: {what}. {goal - Acknowledged} of {count} acknowledgements are missing. "
                    + $"Last error: {lastError ?? "none"}");
            }

            await (meanwhile?.Invoke() ?? Task.CompletedTask);
            await Task.Delay(PollInterval);
        }
    }

    /// <summary>Waits until a writer that does not reconnect has stopped because of an error.</summary>
    public Task WaitForFailureAsync() => Task.WhenAll(workers).WaitAsync(options.WaitTimeout);

    /// <summary>Returns when no request is in flight.</summary>
    public async Task PauseAsync()
    {
        await Task.WhenAll(workers.Select(_ => permits.WaitAsync())).WaitAsync(options.WaitTimeout);
        await ThrowIfFailedAsync();
    }

    public void Resume() => permits.Release(options.Workers);

    /// <summary>Pauses the writer and reads all slots back. Throws if an acknowledged write is lost.</summary>
    public async Task VerifyAsync()
    {
        await WaitForWritesAsync(1, "the disk is still served");
        await PauseAsync();
        NbdClientDevice device = await TryConnectAsync() ?? throw new IOException($"the disk cannot be read: {lastError}");
        (await LeaveReceiveThreadAsync(new ValueTask<JournalFindings>(Journal.VerifyAsync(device)))).EnsureSuccess();
    }

    public void ResetGap()
    {
        lock (timing)
        {
            longestGap = TimeSpan.Zero;
        }
    }

    /// <summary>Closes the connection. Writes in flight stay pending in the journal. May be called more than once.</summary>
    public async ValueTask DisposeAsync()
    {
        if (stop.IsCancellationRequested)
        {
            return;
        }

        await stop.CancelAsync();
        Task ended = Task.WhenAll(workers);

        // Repeat, because a worker may be connecting right now.
        while (!ended.IsCompleted || Volatile.Read(ref connection) is not null)
        {
            await DisconnectAsync(Volatile.Read(ref connection));
            await Task.WhenAny(ended, Task.Delay(PollInterval));
        }

        await ended;
    }

    private async Task WorkAsync(int worker)
    {
        Random random = new(options.Seed.GetValueOrDefault() + worker);
        int ownSlots = Journal.Slots / options.Workers;
        byte[] buffer = new byte[options.MaxSlotsPerWrite * Journal.SlotBytes];
        int next = 0;
        while (!HasFailed && await TryTakePermitAsync())
        {
            bool succeeded = false;
            try
            {
                if (await TryConnectAsync() is { } device)
                {
                    int count = random.Next(1, options.MaxSlotsPerWrite + 1);
                    int slot = options.Seed is null ? next % (ownSlots - count + 1) : random.Next(ownSlots - count + 1);
                    next = slot + count;
                    Memory<byte> payload = buffer.AsMemory(0, count * Journal.SlotBytes);
                    succeeded = await TryWriteAsync(device, (worker * ownSlots) + slot, payload, random);
                    await DisconnectAsync(succeeded ? null : device);
                }
            }
            finally
            {
                permits.Release();
            }

            await Task.Delay(succeeded ? options.ThinkTime : RetryDelay);
        }
    }

    private async Task<bool> TryTakePermitAsync()
    {
        Task taken = permits.WaitAsync(stop.Token);
        await taken.ConfigureAwait(ConfigureAwaitOptions.SuppressThrowing);
        return taken.IsCompletedSuccessfully;
    }

    private async Task<NbdClientDevice?> TryConnectAsync()
    {
        await connecting.WaitAsync();
        try
        {
            stop.Token.ThrowIfCancellationRequested();
            if (Volatile.Read(ref connection) is { } open)
            {
                return open;
            }

            NbdClientOptions client = new()
            {
                Endpoint = await findEndpoint() ?? throw new IOException("no node serves the disk"),
                BusyPoll = TimeSpan.Zero,
                RequestTimeout = options.RequestTimeout,
            };
            client = client with { HandshakeTimeout = options.HandshakeTimeout ?? client.HandshakeTimeout };
            return connection = await NbdClient.ConnectAsync(client, stop.Token);
        }
        catch (Exception e) when (e is NbdClientException or OperationCanceledException or IOException or InvalidOperationException)
        {
            lastError = e.Message;

            // Wait inside the lock, so that more workers do not mean more attempts.
            await Task.Delay(PollInterval);
            return null;
        }
        finally
        {
            connecting.Release();
        }
    }

    private async Task<bool> TryWriteAsync(NbdClientDevice device, int slot, Memory<byte> payload, Random random)
    {
        long offset = (long)slot * Journal.SlotBytes;
        long number = Journal.Begin(slot, payload.Span);
        RequestFlags flags = random.NextDouble() < options.FuaRate ? RequestFlags.ForceUnitAccess : RequestFlags.None;
        long sent = Stopwatch.GetTimestamp();
        if (!await SucceedsAsync(device.WriteAsync(offset, payload, flags)))
        {
            return false;
        }

        CountAcknowledgement();
        Journal.Acknowledge(slot, payload.Length / Journal.SlotBytes, number);
        options.OnAcknowledged?.Invoke(sent);
        if (random.NextDouble() < options.ReadBackRate)
        {
            payload.Span.Clear();
            if (!await SucceedsAsync(device.ReadAsync(offset, payload)))
            {
                return false;
            }

            Journal.CheckRead(slot, payload.Span, number, options.AllowNewerReads);
            Interlocked.Increment(ref reads);
        }

        if (random.NextDouble() < options.FlushRate)
        {
            if (!await SucceedsAsync(device.FlushAsync()))
            {
                return false;
            }

            Interlocked.Increment(ref flushes);
        }

        return true;
    }

    private async Task<bool> SucceedsAsync(ValueTask<BlockStatus> request)
    {
        BlockStatus status = await LeaveReceiveThreadAsync(request);
        if (status != BlockStatus.Ok)
        {
            lastError = $"a request failed with {status}";
        }

        return status == BlockStatus.Ok;
    }

    /// <summary>Requests complete on the connection's own thread, which must stay free to receive.</summary>
    private static async Task<T> LeaveReceiveThreadAsync<T>(ValueTask<T> request)
    {
        T result = await request;
        await Task.Yield();
        return result;
    }

    private void CountAcknowledgement()
    {
        lock (timing)
        {
            long now = Stopwatch.GetTimestamp();
            longestGap = LongestGapAt(now);
            firstAck = firstAck == 0 ? now : firstAck;
            lastAck = now;
            Interlocked.Increment(ref acknowledged);
        }
    }

    private TimeSpan LongestGapAt(long now) =>
        lastAck != 0 && Stopwatch.GetElapsedTime(lastAck, now) is var gap && gap > longestGap ? gap : longestGap;

    private async Task DisconnectAsync(NbdClientDevice? device)
    {
        if (device is not null && Interlocked.CompareExchange(ref connection, null, device) == device)
        {
            await device.DisposeAsync();
        }
    }

    private async Task ThrowIfFailedAsync()
    {
        await Task.WhenAll(workers.Where(worker => worker.IsCompleted));
        if (HasFailed)
        {
            throw new IOException($"the writer has stopped: {lastError}");
        }
    }
}
