using System.Diagnostics;
using System.Net.Sockets;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>The connection to qemu-guest-agent. The guest chooses all answers, so only the reader parses them.</summary>
/// <param name="handOver">See <see cref="GuestReader.HandOverAsync"/>.</param>
internal sealed class GuestAgent(string qemuDirectory, Func<Socket, Socket, CancellationToken, Task> handOver) : IDisposable
{
    public const string Id = "guest-agent";
    public const string SocketName = "agent.sock";

    private static readonly TimeSpan AnswerTimeout = TimeSpan.FromSeconds(10);

    /// <summary>The guest first writes all its dirty pages, and runs its hooks.</summary>
    private static readonly TimeSpan FreezeTimeout = TimeSpan.FromSeconds(30);

    /// <summary>Smaller errors are left to the guest's own time service.</summary>
    private static readonly TimeSpan ClockTolerance = TimeSpan.FromSeconds(1);

    /// <summary>A correction starts a program in the guest, and a busy guest falls behind again at once.</summary>
    private static readonly TimeSpan ClockStepGap = TimeSpan.FromSeconds(10);

    private NetworkStream? reader;
    private long steppedAt;

    /// <summary>True if a process of the guest has the port open. It stays open if the guest's kernel hangs.</summary>
    public static async Task<bool> IsStartedAsync(QmpClient monitor, CancellationToken token) =>
        (await monitor.RunAsync("query-chardev", null, token)).First(device => device["label"].Text == Id)["frontend-open"].IsTrue;

    /// <exception cref="QmpException">The agent rejects the command, for example while its filesystems are frozen.</exception>
    /// <exception cref="IOException">The agent does not answer.</exception>
    public async Task<IReadOnlyList<string>> ReadAddressesAsync(CancellationToken token) =>
        [.. (await RunAsync(new(AgentCommand.ReadAddresses), token)).Addresses.Select(address => address.ToString())];

    /// <returns>The number of filesystems that are frozen.</returns>
    public async Task<long> FreezeAsync(CancellationToken token) =>
        (await RunAsync(new(AgentCommand.Freeze), FreezeTimeout, token)).Number;

    /// <returns>The number of filesystems that were frozen.</returns>
    public async Task<long> ThawAsync(CancellationToken token) => (await RunAsync(new(AgentCommand.Thaw), token)).Number;

    public async Task<bool> IsFrozenAsync(CancellationToken token) => (await RunAsync(new(AgentCommand.IsFrozen), token)).Number != 0;

    /// <summary>The guest's clock stands still in each checkpoint. This sets it forward to the node's time.</summary>
    public async Task CorrectClockAsync(CancellationToken token)
    {
        if (Stopwatch.GetElapsedTime(steppedAt) < ClockStepGap || !await IsBehindAsync(token))
        {
            return;
        }

        // Without a time, the agent reads the hardware clock, which never stands still. With one it also writes that clock, and spins
        // for up to a second. The first correction needs that, because the guest may expect local time there.
        if (steppedAt != 0)
        {
            await Task.WhenAny(RunAsync(new(AgentCommand.SetTime), token));
        }

        steppedAt = Stopwatch.GetTimestamp();
        if (await IsBehindAsync(token))
        {
            await RunAsync(new(AgentCommand.SetTime, NanosecondsOf(DateTimeOffset.UtcNow)), token);
        }
    }

    public void Dispose()
    {
        reader?.Dispose();
        reader = null;
    }

    private static long NanosecondsOf(DateTimeOffset time) => (time - DateTimeOffset.UnixEpoch).Ticks * TimeSpan.NanosecondsPerTick;

    private async Task<bool> IsBehindAsync(CancellationToken token)
    {
        long earliest = NanosecondsOf(DateTimeOffset.UtcNow - ClockTolerance);
        return (await RunAsync(new(AgentCommand.ReadTime), token)).Number < earliest;
    }

    private Task<AgentAnswer> RunAsync(AgentRequest request, CancellationToken token) => RunAsync(request, AnswerTimeout, token);

    private async Task<AgentAnswer> RunAsync(AgentRequest request, TimeSpan timeout, CancellationToken token)
    {
        AgentAnswer answer = new();
        try
        {
            // Between two requests, the socket is readable only if the reader has closed it.
            if (reader is null || reader.Socket.Poll(0, SelectMode.SelectRead))
            {
                await ConnectAsync(token);
            }

            await ExchangeAsync(reader!).WaitAsync(timeout, token);
        }
        catch (Exception e) when (e is TimeoutException or SocketException or IOException)
        {
            bool wasAsked = reader is not null;
            Dispose();
            throw new IOException(e is IOException && !wasAsked ? e.Message : "the guest agent does not answer", e);
        }

        return answer.Result switch
        {
            AgentAnswer.Outcome.Done => answer,
            AgentAnswer.Outcome.Rejected => throw new QmpException(answer.Reason),
            _ => throw new IOException("the guest agent's answer is malformed"),
        };

        async Task ExchangeAsync(NetworkStream stream)
        {
            await stream.WriteAsync(request.ToFrame(), token);
            await stream.ReadExactlyAsync(answer.Frame, token);
        }
    }

    private async Task ConnectAsync(CancellationToken token)
    {
        Dispose();
        using Socket guest = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await PrivateFile.ConnectAsync(guest, Path.Combine(qemuDirectory, SocketName), token);

        // This byte resets the agent's parser, which may hold half a command of the former primary's keeper.
        await guest.SendAsync(new byte[] { 0xff }, token);
        (Socket near, Socket far) = SocketPair.Create();
        try
        {
            await handOver(far, guest, token);
            reader = new(near, ownsSocket: true);
        }
        catch
        {
            near.Dispose();
            throw;
        }
        finally
        {
            far.Dispose();
        }
    }
}
