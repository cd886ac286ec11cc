using System.Globalization;
using System.Net;
using System.Security.Cryptography;
using Colo.Blocks;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Testing;

namespace Colo.Conformance.Tests.ServerSide;

/// <summary>A peer's machine vanishes: the link of its network namespace goes down, so not even its kernel answers.</summary>
public sealed class SilentPeerTests : IAsyncLifetime
{
    private readonly string name = "cs" + RandomNumberGenerator.GetHexString(6, lowercase: true);

    // RFC 2544 reserves 198.18.0.0/15 for benchmarks, so no LAN uses it.
    private readonly string subnet = string.Create(CultureInfo.InvariantCulture, $"198.19.{RandomNumberGenerator.GetInt32(1, 255)}");

    private string Host => subnet + ".1";

    public async ValueTask InitializeAsync()
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "network namespaces need root");
        await IpAsync("netns", "add", name);
        await IpAsync("link", "add", name, "type", "veth", "peer", "name", "there", "netns", name);
        await IpAsync("addr", "add", Host + "/24", "dev", name);
        await IpAsync("link", "set", name, "up");
        await IpAsync("-n", name, "addr", "add", subnet + ".2/24", "dev", "there");
        await IpAsync("-n", name, "link", "set", "there", "up");
    }

    [Fact]
    public async Task Only_the_client_whose_machine_vanishes_is_disconnected()
    {
        MemoryDisk disk = new(1 << 20);
        NbdServerOptions options = new()
        {
            PeerSilence = TimeSpan.FromSeconds(2),
            BusyPoll = TimeSpan.Zero,
            Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))],
        };
        await using NbdServer server = new(options, new NbdExportTable(new NbdExport("disk", disk)));
        await server.StartAsync();
        int port = ((IPEndPoint)server.Endpoints[0]).Port;

        await using RunningTool vanishing = RunningTool.Start("ip", ["netns", "exec", name, .. Client($"nbd://{Host}:{port}/disk")]);
        await ReadyAsync(vanishing);

        await IpAsync("-n", name, "link", "set", "there", "down");
        string[] there = Client($"nbd://127.0.0.1:{port}/disk");
        await using RunningTool honest = RunningTool.Start(there[0], there[1..]);
        await ReadyAsync(honest);
        await Eventually.TrueAsync(() => server.ConnectionCount == 1, "the silent one is cut");
        honest.Process.HasExited.ShouldBeFalse("the other one is not");
    }

    [Fact]
    public async Task A_vanished_machine_is_silent_before_it_is_disconnected_and_an_idle_one_is_not()
    {
        NbdExport vanishing = new("vanishing", new MemoryDisk(1 << 20)), idle = new("idle", new MemoryDisk(1 << 20));
        await using NbdServer server = new(
            new() { PeerSilence = TimeSpan.FromMinutes(5), Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))] },
            new NbdExportTable(vanishing, idle));
        await server.StartAsync();
        int port = ((IPEndPoint)server.Endpoints[0]).Port;
        string[] local = Client($"nbd://127.0.0.1:{port}/idle");
        await using RunningTool first = RunningTool.Start(local[0], local[1..]);
        await ReadyAsync(first);
        await using RunningTool second = RunningTool.Start("ip", ["netns", "exec", name, .. Client($"nbd://{Host}:{port}/vanishing")]);
        await ReadyAsync(second);

        await IpAsync("-n", name, "link", "set", "there", "down");

        // The idle client's last request is the older one, so only the answers to the probes can make its silence shorter.
        await Eventually.TrueAsync(() => vanishing.SilentFor > idle.SilentFor + TimeSpan.FromSeconds(1), "only one machine is silent");
        server.ConnectionCount.ShouldBe(2);
    }

    [Fact]
    public async Task A_server_that_has_stopped_reading_is_disconnected_only_when_its_machine_vanishes()
    {
        // Its buffer is full after the first write. It reports that after six seconds, twice the client's limit.
        await using RunningTool server = RunningTool.Start("ip", ["netns", "exec", name, "/usr/bin/python3", "-uc", $"""
            import select, socket, time
            listener = socket.create_server(('', 10809))
            print('ready')
            client = listener.accept()[0]
            client.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
            client.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
            real, relayed = socket.create_connection(('{Host}', int(input()))), 0
            while relayed < 65536:
                source = select.select([client, real], [], [])[0][0]
                relayed += (real if source is client else client).send(source.recv(4096))
            time.sleep(6)
            print('full')
            input()
            """]);
        await using NbdServer real = new(
            new() { Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))] },
            new NbdExportTable(new NbdExport("disk", new MemoryDisk(16 << 20))));
        await real.StartAsync();
        await ReadyAsync(server);
        await server.Process.StandardInput.WriteLineAsync($"{((IPEndPoint)real.Endpoints[0]).Port}");
        await using NbdClientDevice client = await NbdClient.ConnectAsync(
            new NbdClientOptions { Endpoint = NbdEndpoint.Parse($"nbd://{subnet}.2/disk"), PeerSilence = TimeSpan.FromSeconds(3) });

        Task<BlockStatus> write = Task.Run(async () => await client.WriteAsync(0, new byte[16 << 20]));
        await Eventually.TrueAsync(() => server.Output.Contains("full", StringComparison.Ordinal), "the client's limit has passed");
        write.IsCompleted.ShouldBeFalse();

        await IpAsync("-n", name, "link", "set", "there", "down");
        await Eventually.TrueAsync(() => write.IsCompleted, "the client has given up");
        (await write).ShouldNotBe(BlockStatus.Ok);
    }

    [Fact]
    public async Task A_client_that_has_stopped_reading_is_disconnected_only_when_its_machine_vanishes()
    {
        await using NbdServer server = new(
            new() { PeerSilence = TimeSpan.FromSeconds(3), Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))] },
            new NbdExportTable(new NbdExport("disk", new MemoryDisk(16 << 20))));
        await server.StartAsync();
        string uri = $"nbd://{Host}:{((IPEndPoint)server.Endpoints[0]).Port}/disk";

        // Its buffer is full after the first read. It reports that after six seconds, twice the server's limit.
        await using RunningTool client = RunningTool.Start("ip", ["netns", "exec", name, .. Client(uri, """
            import socket, time
            link = socket.socket(fileno=h.aio_get_fd())
            link.setsockopt(socket.SOL_SOCKET, socket.SO_KEEPALIVE, 1)
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPIDLE, 1)
            link.setsockopt(socket.IPPROTO_TCP, socket.TCP_KEEPINTVL, 1)
            h.pwrite(b'x' * (16 << 20), 0)
            h.aio_pread(nbd.Buffer(16 << 20), 0)
            time.sleep(6)
            print('ready', flush=True)
            input()
            """)]);
        await ReadyAsync(client);
        server.ConnectionCount.ShouldBe(1);

        await IpAsync("-n", name, "link", "set", "there", "down");
        await Eventually.TrueAsync(() => server.ConnectionCount == 0, "the server has given up");
    }

    [Fact]
    public async Task What_a_killed_client_had_sent_does_not_arrive_after_the_work_of_the_next_one()
    {
        await using NbdServer server = new(
            new() { Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))] },
            new NbdExportTable(new NbdExport("disk", new MemoryDisk(1 << 20))));
        await server.StartAsync();
        string uri = $"nbd://{Host}:{((IPEndPoint)server.Endpoints[0]).Port}/disk";
        await using RunningTool first = RunningTool.Start("ip", ["netns", "exec", name, .. Client(uri, """
            import sys, time
            h.pwrite(b'o' * 4096, 0)
            print('ready', flush=True)
            sys.stdin.readline()
            h.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(b'L' * 4096)), 0)
            print('sent', flush=True)
            time.sleep(600)
            """)]);
        await ReadyAsync(first);

        // Cut only the direction from the client. Its kernel keeps retransmitting after the client has died.
        await IpAsync("-n", name, "neigh", "replace", Host, "dev", "there", "lladdr", "02:00:00:00:00:01", "nud", "permanent");
        await first.Process.StandardInput.WriteLineAsync();
        await Eventually.TrueAsync(() => first.Output.Contains("sent", StringComparison.Ordinal), "the client has written");
        first.Process.Kill(entireProcessTree: true);
        string[] next = Client(uri.Replace(Host, "127.0.0.1", StringComparison.Ordinal), "h.pwrite(b'N' * 4096, 0)\nh.flush()");
        (await Tool.RunAsync(next[0], next[1..])).EnsureSuccess();

        await IpAsync("-n", name, "neigh", "del", Host, "dev", "there");
        await Eventually.TrueAsync(() => server.ConnectionCount == 0, "the end of the dead client has arrived");
        string[] read = Client(uri.Replace(Host, "127.0.0.1", StringComparison.Ordinal), "print(bytes(h.pread(4, 0)))");
        (await Tool.RunAsync(read[0], read[1..])).EnsureSuccess().ShouldContain("NNNN");
    }

    [Theory]
    [InlineData("h.pwrite(b'o' * 4096, 0)")]
    [InlineData("h.pread(512, 0)")]
    public async Task A_late_write_does_not_overwrite_a_standby_that_had_only_read(string earlierRequest)
    {
        MemoryDisk disk = new(1 << 20);
        await using NbdServer server = new(
            new() { Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Any, 0))] }, new NbdExportTable(new NbdExport("disk", disk)));
        await server.StartAsync();
        int port = ((IPEndPoint)server.Endpoints[0]).Port;
        string[] next = Client($"nbd://127.0.0.1:{port}/disk", """
            h.pread(512, 0)
            print('ready', flush=True)
            input()
            h.pwrite(b'N' * 4096, 0)
            h.flush()
            """);
        await using RunningTool standby = RunningTool.Start(next[0], next[1..]);
        await ReadyAsync(standby);
        await using RunningTool active = RunningTool.Start("ip", ["netns", "exec", name, .. Client($"nbd://{Host}:{port}/disk", $"""
            import os
            {earlierRequest}
            print('ready', flush=True)
            input()
            h.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(b'L' * 4096)), 0)
            os._exit(0)
            """)]);
        await ReadyAsync(active);

        await IpAsync("-n", name, "neigh", "replace", Host, "dev", "there", "lladdr", "02:00:00:00:00:01", "nud", "permanent");
        await active.Process.StandardInput.WriteLineAsync();
        (await active.WaitAsync()).EnsureSuccess();
        await standby.Process.StandardInput.WriteLineAsync();
        (await standby.WaitAsync()).EnsureSuccess();

        await IpAsync("-n", name, "neigh", "del", Host, "dev", "there");
        await Eventually.TrueAsync(() => server.ConnectionCount == 0, "the end of the dead client has arrived");
        disk.Content[..4].ToArray().ShouldBe("NNNN"u8.ToArray());
    }

    [Fact]
    public async Task Connections_that_begin_to_write_at_once_are_all_served()
    {
        MemoryDisk disk = new(1 << 20) { Gate = async (_, _) => await Task.Yield() };
        await using NbdServer server = new(
            new() { Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Loopback, 0))] },
            new NbdExportTable(new NbdExport("disk", disk)));
        await server.StartAsync();
        string[] client = Client($"nbd://127.0.0.1:{((IPEndPoint)server.Endpoints[0]).Port}/disk", """
            import concurrent.futures, threading
            together = threading.Barrier(12)
            def work(i):
                one = nbd.NBD()
                one.connect_uri(uri)
                one.pread(512, 0)
                together.wait()
                for j in range(50):
                    one.pwrite(bytes([j]) * 512, 512 * i)
                return one.pread(512, 512 * i)[0]
            assert list(concurrent.futures.ThreadPoolExecutor(12).map(work, range(12))) == [49] * 12
            """);
        (await Tool.RunAsync(client[0], client[1..])).EnsureSuccess();
    }

    [Fact]
    public async Task A_live_client_stays_connected_when_others_connect()
    {
        await using NbdServer server = new(
            new() { Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Loopback, 0))] },
            new NbdExportTable(new NbdExport("disk", new MemoryDisk(1 << 20))));
        await server.StartAsync();
        string uri = $"nbd://127.0.0.1:{((IPEndPoint)server.Endpoints[0]).Port}/disk";
        string[] client = Client(uri, """
            others = []
            for i in range(8):
                for one in others:
                    one.pwrite(bytes([i]) * 512, 512)
                h.pwrite(bytes([i]) * 512, 0)
                assert bytes(h.pread(512, 0)) == bytes([i]) * 512
                for j in range(i % 4):
                    others.append(nbd.NBD())
                    others[-1].connect_uri(uri)
            print('served')
            """);
        (await Tool.RunAsync(client[0], client[1..])).EnsureSuccess().ShouldContain("served");
    }

    [Fact]
    public async Task A_client_whose_writes_are_held_stays_while_others_come_and_go()
    {
        TaskCompletionSource held = new(TaskCreationOptions.RunContinuationsAsynchronously);
        MemoryDisk disk = new(1 << 20) { Gate = (operation, _) => operation == "write" ? held.Task : Task.CompletedTask };
        await using NbdServer server = new(
            new() { Listeners = [new NbdListener.Tcp(new IPEndPoint(IPAddress.Loopback, 0))] },
            new NbdExportTable(new NbdExport("disk", disk)));
        await server.StartAsync();
        string uri = $"nbd://127.0.0.1:{((IPEndPoint)server.Endpoints[0]).Port}/disk";
        string[] client = Client(uri, """
            others = []
            for i in range(12):
                h.aio_pwrite(nbd.Buffer.from_bytearray(bytearray(512)), 512 * i)
                other = nbd.NBD()
                other.connect_uri(uri)
                other.aio_pread(nbd.Buffer(512), 0)
                others.append(other)
            print('sent', flush=True)
            while h.aio_in_flight() > 0:
                h.poll(-1)
            print('answered')
            """);
        await using RunningTool guest = RunningTool.Start(client[0], client[1..]);
        await Eventually.TrueAsync(
            () => guest.Output.Contains("sent", StringComparison.Ordinal) || guest.Process.HasExited, "all writes are sent");
        held.SetResult();
        (await guest.WaitAsync()).EnsureSuccess().ShouldContain("answered");
    }

    public async ValueTask DisposeAsync()
    {
        await Tool.RunAsync("ip", "link", "del", name);
        await Tool.RunAsync("ip", "netns", "del", name);
    }

    /// <summary>Reads once, prints "ready" and stays idle.</summary>
    private const string Script = "import time\nh.pread(512, 0)\nprint('ready', flush=True)\ntime.sleep(600)";

    /// <summary>Runs nbdsh with the system's Python, regardless of PATH.</summary>
    private static string[] Client(string uri, string script = Script) =>
        ["/usr/bin/python3", "-c", $"import nbd\nuri = '{uri}'\nh = nbd.NBD()\nh.connect_uri(uri)\n{script}"];

    private static Task ReadyAsync(RunningTool client) =>
        Eventually.TrueAsync(() => client.Output.Contains("ready", StringComparison.Ordinal), "a client has read");

    private static async Task IpAsync(params string[] arguments) => (await Tool.RunAsync("ip", arguments)).EnsureSuccess();
}
