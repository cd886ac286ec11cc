using System.Diagnostics;
using System.Net;
using System.Net.Sockets;
using System.Text.Json.Nodes;
using Colo.Contracts;
using Colo.Linux;

namespace Colo.VmKeeper;

/// <summary>The connection to qemu-guest-agent, which speaks QMP over a virtio port. The guest chooses all answers.</summary>
internal sealed class GuestAgent(string qemuDirectory) : IDisposable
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

    private QmpClient? client;
    private long steppedAt;

    /// <summary>True if a process of the guest has the port open. It stays open if the guest's kernel hangs.</summary>
    public static async Task<bool> IsStartedAsync(QmpClient monitor, CancellationToken token) =>
        (await monitor.RunAsync("query-chardev", null, token)).First(device => device["label"].Text == Id)["frontend-open"].IsTrue;

    /// <summary>The addresses with which other machines may reach the guest, IPv4 first.</summary>
    public static IReadOnlyList<string> AddressesIn(QmpValue interfaces) =>
    [
        .. interfaces.Items.Select(card => card["ip-addresses"]).Where(list => list.Exists).SelectMany(list => list.Items)
            .Select(entry => IPAddress.TryParse(entry["ip-address"].Text, out IPAddress? address) ? address : null).OfType<IPAddress>()
            .Where(address => !IPAddress.IsLoopback(address) && !address.IsIPv6LinkLocal)
            .Distinct().OrderBy(address => address.AddressFamily).Take(VmRules.MaxAddresses).Select(address => address.ToString()),
    ];

    /// <exception cref="QmpException">The agent rejects the command, for example while its filesystems are frozen.</exception>
    /// <exception cref="IOException">The agent does not answer.</exception>
    public async Task<IReadOnlyList<string>> ReadAddressesAsync(CancellationToken token) =>
        AddressesIn(await RunAsync("guest-network-get-interfaces", null, token));

    /// <returns>The number of filesystems that are frozen.</returns>
    public async Task<long> FreezeAsync(CancellationToken token) =>
        (await RunAsync("guest-fsfreeze-freeze", null, FreezeTimeout, token)).OptionalNumber ?? 0;

    /// <returns>The number of filesystems that were frozen.</returns>
    public async Task<long> ThawAsync(CancellationToken token) => (await RunAsync("guest-fsfreeze-thaw", null, token)).OptionalNumber ?? 0;

    public async Task<bool> IsFrozenAsync(CancellationToken token) =>
        (await RunAsync("guest-fsfreeze-status", null, token)).Text == "frozen";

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
            await Task.WhenAny(RunAsync("guest-set-time", null, token));
        }

        steppedAt = Stopwatch.GetTimestamp();
        if (await IsBehindAsync(token))
        {
            await RunAsync("guest-set-time", new() { ["time"] = NanosecondsOf(DateTimeOffset.UtcNow) }, token);
        }
    }

    public void Dispose()
    {
        client?.Dispose();
        client = null;
    }

    private static long NanosecondsOf(DateTimeOffset time) => (time - DateTimeOffset.UnixEpoch).Ticks * TimeSpan.NanosecondsPerTick;

    private async Task<bool> IsBehindAsync(CancellationToken token)
    {
        long earliest = NanosecondsOf(DateTimeOffset.UtcNow - ClockTolerance);
        return (await RunAsync("guest-get-time", null, token)).OptionalNumber < earliest;
    }

    private Task<QmpValue> RunAsync(string command, JsonObject? arguments, CancellationToken token) =>
        RunAsync(command, arguments, AnswerTimeout, token);

    private async Task<QmpValue> RunAsync(string command, JsonObject? arguments, TimeSpan timeout, CancellationToken token)
    {
        try
        {
            if (client is not { Closed.IsCompleted: false })
            {
                await ConnectAsync(token);
            }

            return await client!.RunAsync(command, arguments, token).WaitAsync(timeout, token);
        }
        catch (Exception e) when (e is TimeoutException or SocketException)
        {
            Dispose();
            throw new IOException("the guest agent does not answer", e);
        }
    }

    private async Task ConnectAsync(CancellationToken token)
    {
        Dispose();
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        try
        {
            await PrivateFile.ConnectAsync(socket, Path.Combine(qemuDirectory, SocketName), token);

            // This byte resets the agent's parser, which may hold half a command of the former primary's keeper.
            await socket.SendAsync(new byte[] { 0xff }, token);
            client = new(socket, (_, _) => { });
        }
        catch
        {
            socket.Dispose();
            throw;
        }
    }
}
