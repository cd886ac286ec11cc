using System.Collections.Concurrent;
using System.Net;
using Colo.Nbd.Server;
using Colo.Nbd.Wire;
using Colo.Testing;
using Microsoft.Extensions.Logging;

namespace Colo.Nbd.Tests.Server;

/// <summary>A hostile peer can use only bounded resources and cannot disturb other clients.</summary>
public sealed class LimitTests : IDisposable
{
    private static readonly IPAddress Attacker = IPAddress.Parse("127.0.0.2");
    private static readonly IPAddress Honest = IPAddress.Loopback;

    private readonly List<RawClient> clients = [];

    [Fact]
    public async Task A_trickling_handshake_times_out_while_other_clients_are_served()
    {
        await using NbdServer server = await StartAsync(new() { HandshakeTimeout = TimeSpan.FromSeconds(2) });
        RawClient slow = Connect(server, Attacker);
        Task trickle = Task.Run(() => TrickleAsync(slow));
        await Eventually.TrueAsync(
            () =>
            {
                using RawClient honest = Open(server, Honest);
                honest.ReadDisk(0, 512).Length.ShouldBe(512);
                return trickle.IsCompleted;
            },
            "the slow one is cut, whatever it still sends");
        await trickle;
    }

    [Fact]
    public async Task Unfinished_handshakes_of_one_address_do_not_lock_out_other_clients()
    {
        await using NbdServer server =
            await StartAsync(new() { Connections = new(12), MaxHandshakesPerAddress = 4, HandshakeTimeout = TimeSpan.FromMinutes(1) });
        for (int i = 0; i < 100; i++)
        {
            Connect(server, Attacker); // says nothing
        }

        await Eventually.TrueAsync(() => clients.Count(IsClosed) == 96, "all but four are closed");
        server.ConnectionCount.ShouldBe(4);
        Open(server, Attacker).ReadDisk(0, 512).Length.ShouldBe(512, "nor of a client that has the same address");
        for (int i = 0; i < 8; i++)
        {
            Open(server, Honest).ReadDisk(0, 512).Length.ShouldBe(512);
        }

        // Finished handshakes do not count towards the limit per address.
        server.ConnectionCount.ShouldBe(12);
    }

    [Fact]
    public async Task Ended_handshakes_do_not_count_towards_the_limit()
    {
        await using NbdServer server = await StartAsync(new() { MaxHandshakesPerAddress = 2 });
        for (int round = 0; round < 10; round++)
        {
            RawClient first = Connect(server, Attacker).Greet();
            RawClient second = Connect(server, Attacker).Greet();
            first.Dispose();
            second.Dispose();
            await Eventually.TrueAsync(() => server.ConnectionCount == 0, "both are gone");
        }

        Open(server, Attacker).ReadDisk(0, 512).Length.ShouldBe(512);
    }

    [Fact]
    public async Task A_connection_above_the_limit_of_its_export_is_refused_with_a_reason()
    {
        NbdExport one = new("one", new RecordingDisk());
        NbdExport other = new("other", new RecordingDisk());
        await using NbdServer server = new(Tcp(new() { MaxConnectionsPerExport = 3 }), new NbdExportTable(one, other));
        await server.StartAsync();
        RawClient[] three = [.. Enumerable.Range(0, 3).Select(_ => Connect(server, Honest).Greet().Go("one"))];
        RawClient fourth = Connect(server, Honest).Greet();
        OptionAnswer refusal = fourth.Ask(NbdOption.Go, Bytes.InfoRequest("one", 3))[^1];
        refusal.Reply.ShouldBe(NbdOptionReply.ErrorPolicy);
        refusal.Text.ShouldContain("connection limit");
        fourth.Go("other").ReadDisk(0, 512).Length.ShouldBe(512);

        three[0].Dispose();
        await Eventually.TrueAsync(() => one.Connections.Count == 2, "its place is free");
        Connect(server, Honest).Greet().Go("one").ReadDisk(0, 512).Length.ShouldBe(512);
    }

    [Fact]
    public async Task At_the_limit_an_export_gets_two_connections_by_evicting_from_the_largest()
    {
        ConnectionLimit limit = new(8);
        await using NbdServer greedy = await StartAsync(new() { Connections = limit });
        await using NbdServer modest = await StartAsync(new() { Connections = limit });
        await using NbdServer late = await StartAsync(new() { Connections = limit });
        RawClient[] five = [.. Enumerable.Range(0, 5).Select(_ => Open(greedy, Attacker))];
        RawClient[] three = [.. Enumerable.Range(0, 3).Select(_ => Open(modest, Honest))];

        Connect(modest, Honest).Greet().Ask(NbdOption.Go, Bytes.InfoRequest("", 3))[^1].Reply.ShouldBe(NbdOptionReply.ErrorPolicy);
        Open(late, Honest).ReadDisk(0, 512).Length.ShouldBe(512);
        Open(late, Honest).ReadDisk(0, 512).Length.ShouldBe(512);

        await Eventually.TrueAsync(() => five.Count(IsClosed) == 2, "the largest has given up two");
        three.ShouldAllBe(c => c.ReadDisk(0, 512).Length == 512);
    }

    [Fact]
    public async Task Exports_with_one_budget_count_as_one_at_the_limit()
    {
        ExportBudget budget = new();
        NbdExport[] shared = [.. Enumerable.Range(0, 4).Select(i => new NbdExport($"{i}", new RecordingDisk()) { Budget = budget })];
        await using NbdServer server = new(
            Tcp(new() { Connections = new(4) }), new NbdExportTable([.. shared, new("other", new RecordingDisk())]));
        await server.StartAsync();
        RawClient[] idle = [.. shared.Select(export => Connect(server, Attacker).Greet().Go(export.Name))];

        Connect(server, Honest).Greet().Go("other").ReadDisk(0, 512).Length.ShouldBe(512);

        await Eventually.TrueAsync(() => idle.Count(IsClosed) == 1, "they have given up one");
        shared[1].Memory.ShouldBeSameAs(shared[0].Memory);
    }

    [Fact]
    public async Task Silent_connections_from_many_addresses_take_a_bounded_number_of_threads()
    {
        HandshakeLimit limit = new(maxCount: 8);
        await using NbdServer server = await StartAsync(new() { Handshakes = limit, HandshakeTimeout = TimeSpan.FromMinutes(1) });
        for (int i = 0; i < 50; i++)
        {
            Connect(server, IPAddress.Parse($"127.0.1.{i + 1}"));
        }

        await Eventually.TrueAsync(() => server.ConnectionCount == 8, "8 are left");
        Open(server, Honest).ReadDisk(0, 512).Length.ShouldBe(512);
    }

    [Fact]
    public async Task A_client_that_never_reads_uses_bounded_memory_and_is_disconnected()
    {
        const int readBytes = 1 << 20;
        const int asked = 4096;
        RecordingDisk disk = new(4 << 20);
        NbdServerOptions options = new() { SendStall = TimeSpan.FromSeconds(3) };
        await using NbdServer server = await StartAsync(options, disk);
        RawClient greedy = Open(server, Attacker);
        Task asking = Task.Run(() =>
        {
            try
            {
                for (int i = 0; i < asked; i++)
                {
                    greedy.Request(NbdCommand.Read, (ulong)i, 0, readBytes);
                }
            }
            catch (IOException)
            {
                // The server disconnected it.
            }
        });

        RawClient honest = Open(server, Honest);
        await Eventually.TrueAsync(
            () =>
            {
                honest.ReadDisk(0, 4096).Length.ShouldBe(4096);
                return server.ConnectionCount == 1;
            },
            "it is cut, and the other one was served all the while");
        await asking;

        // Only the socket buffers and MaxBytesInFlight can fill up.
        long served = disk.Calls.Count(c => c.Length == readBytes);
        served.ShouldBeLessThan((options.MaxBytesInFlight / readBytes) + 64);
        honest.ReadDisk(0, 512).Length.ShouldBe(512);
    }

    [Theory]
    [InlineData(false, 16 << 20, 1)]
    [InlineData(true, 16 << 20, 1)]
    [InlineData(false, 1 << 20, 32)]
    public async Task The_connections_of_one_export_share_a_memory_limit(bool writes, int requestBytes, int perConnection)
    {
        const int connections = 16;
        const long limitBytes = 128 << 20;
        RecordingDisk disk = new(requestBytes);
        TaskCompletionSource hung = new(TaskCreationOptions.RunContinuationsAsynchronously);
        await using NbdServer server = new(Tcp(new()), new NbdExportTable(new("", disk), new("other", new RecordingDisk(requestBytes))));
        await server.StartAsync();
        byte[]? payload = writes ? new byte[requestBytes] : null;
        RawClient[] opened = [.. Enumerable.Range(0, connections).Select(_ => Open(server, Attacker))];

        // The first changes and the liveness probes after them would wait for the hung requests.
        foreach (RawClient client in opened.Concat(opened))
        {
            client.Request(NbdCommand.Write, 0, 0, 512, payload: new byte[512]);
            client.ReadChunk(0);
        }

        disk.Calls.Clear();
        disk.Inner.Gate = (operation, _) => operation == "flush" ? Task.CompletedTask : hung.Task;
        Task[] guests = [.. opened.Select(client =>
            Task.Factory.StartNew(() => Run(client), CancellationToken.None, TaskCreationOptions.LongRunning, TaskScheduler.Default))];

        // The round trips of the other export give the server time to start more requests than it should.
        await Eventually.TrueAsync(() => StartedBytes() >= limitBytes / 2, "the requests hang in the disk");
        RawClient other = Connect(server, Honest).Greet().Go("other");
        for (int i = 0; i < 8; i++)
        {
            other.ReadDisk(0, requestBytes).Length.ShouldBe(requestBytes);
        }

        long started = StartedBytes();
        hung.SetResult();
        await Task.WhenAll(guests);
        started.ShouldBeLessThanOrEqualTo(limitBytes + (connections << 20));
        StartedBytes().ShouldBe((long)connections * perConnection * requestBytes);

        long StartedBytes() => disk.Calls.Sum(call => call.Length);

        void Run(RawClient client)
        {
            for (int i = 0; i < perConnection; i++)
            {
                client.Request(writes ? NbdCommand.Write : NbdCommand.Read, (ulong)i, 0, (ulong)requestBytes, payload: payload);
            }

            for (int i = 0; i < perConnection; i++)
            {
                client.ReadChunk(writes ? 0 : requestBytes);
            }
        }
    }

    [Fact]
    public async Task A_client_that_stops_in_a_large_write_is_disconnected_and_an_idle_one_is_not()
    {
        await using NbdServer server = await StartAsync(new() { SendStall = TimeSpan.FromSeconds(1) }, new RecordingDisk(4 << 20));
        RawClient idle = Open(server, Honest);
        idle.ReadDisk(0, 2 << 20);

        Open(server, Attacker).Request(NbdCommand.Write, 1, 0, 4 << 20, payload: new byte[512]);

        await Eventually.TrueAsync(() => server.ConnectionCount == 1, "the stalled client is disconnected");
        idle.ReadDisk(0, 512).Length.ShouldBe(512);
    }

    [Fact]
    public async Task A_client_with_unread_replies_is_disconnected_when_another_one_connects()
    {
        await using NbdServer server = await StartAsync(new() { SendStall = TimeSpan.FromSeconds(1) }, new RecordingDisk(4 << 20));
        RawClient silent = Open(server, Attacker);
        silent.Socket.ReceiveBufferSize = 4096;
        silent.Request(NbdCommand.Read, 1, 0, 1 << 20); // the server's socket takes all of it, the client's does not
        silent.Request(NbdCommand.Read, 2, 0, 512);
        await Eventually.TrueAsync(() => silent.Socket.Available > 0, "the server has begun to reply");

        Open(server, Honest).ReadDisk(0, 4096).Length.ShouldBe(4096);
        silent.Request(NbdCommand.Read, 3, 0, 512);
        await Eventually.TrueAsync(() => server.ConnectionCount == 1, "it is cut");
    }

    [Fact]
    public async Task A_client_that_keeps_reconnecting_causes_a_bounded_number_of_log_lines()
    {
        RecordingLogger log = new();
        await using NbdServer server = new(Tcp(new()), new NbdExportTable(new NbdExport("", new RecordingDisk())), log);
        await server.StartAsync();
        for (int i = 0; i < 3 * PeerLogLimit.LinesPerMinute; i++)
        {
            using RawClient client = Open(server, Attacker);
            client.ReadDisk(0, 512);
        }

        await Eventually.TrueAsync(() => server.ConnectionCount == 0, "all connections have ended");
        Open(server, Honest).ReadDisk(0, 512);

        log.Lines.Count(line => line.Contains($"{Attacker}:", StringComparison.Ordinal)).ShouldBe(PeerLogLimit.LinesPerMinute);
        log.Lines.Last().ShouldContain($"{Honest}:");
    }

    public void Dispose()
    {
        foreach (RawClient client in clients)
        {
            client.Dispose();
        }
    }

    private static NbdServerOptions Tcp(NbdServerOptions options) =>
        options with { BusyPoll = TimeSpan.Zero, Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))] };

    private static async Task<NbdServer> StartAsync(NbdServerOptions options, RecordingDisk? disk = null)
    {
        NbdServer server = new(Tcp(options), new NbdExportTable(new NbdExport("", disk ?? new RecordingDisk())));
        await server.StartAsync();
        return server;
    }

    private RawClient Connect(NbdServer server, IPAddress from)
    {
        RawClient client = new(new IPEndPoint(IPAddress.Loopback, ((IPEndPoint)server.Endpoints[0]).Port), from);
        clients.Add(client);
        return client;
    }

    private RawClient Open(NbdServer server, IPAddress from) => Connect(server, from).Greet().Go();

    /// <summary>Sends a 64 KiB option byte by byte until the server disconnects.</summary>
    private static async Task TrickleAsync(RawClient client)
    {
        byte[] words = [0, 0, 0, 3, .. Bytes.UInt64(NbdMagic.Option), .. Bytes.UInt32((uint)NbdOption.List), 0, 0, 255, 255];
        try
        {
            for (int i = 0; ; i++)
            {
                client.Send([i < words.Length ? words[i] : (byte)0]);
                await Task.Delay(100);
            }
        }
        catch (IOException)
        {
            // The server disconnected it.
        }
    }

    /// <summary>The greeting may have come before the end, or not.</summary>
    private static bool IsClosed(RawClient client)
    {
        if (!client.Socket.Poll(0, System.Net.Sockets.SelectMode.SelectRead))
        {
            return false;
        }

        try
        {
            return client.Socket.Receive(new byte[64]) == 0;
        }
        catch (System.Net.Sockets.SocketException)
        {
            return true;
        }
    }

    private sealed class RecordingLogger : ILogger<NbdServer>
    {
        public ConcurrentQueue<string> Lines { get; } = new();

        public IDisposable? BeginScope<TState>(TState state)
            where TState : notnull => null;

        public bool IsEnabled(LogLevel logLevel) => true;

        public void Log<TState>(
            LogLevel logLevel, EventId eventId, TState state, Exception? exception, Func<TState, Exception?, string> formatter) =>
            Lines.Enqueue(formatter(state, exception));
    }
}
