using System.Net.Sockets;
using System.Text;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.VmKeeper;
using Tool = Colo.Testing.Tool;

namespace Colo.Vm.Tests.Networks;

/// <summary>
/// Network namespaces with real keepers. The nodes a and b have a bridge br0 that leads to the namespace lan, and kube-proxy's rule for
/// invalid packets. Each has a pod with a veth on that bridge. The guest is a namespace too, and a veth stands in for its tap.
/// </summary>
internal sealed class BridgedNodes : IAsyncDisposable
{
    public const string OnBridge = "\"bridge\": \"br0\"", OnMultus = "\"networkAttachmentDefinition\": \"lan\"";
    private const string Uid = "vm";

    private readonly TempDirectory root = new(onTmpfs: true);
    private readonly string prefix = $"colo-{Guid.NewGuid():N}";
    private readonly List<IAsyncDisposable> programs = [];
    private (string Place, string Name) tap = ("guest", "tap");
    private RunningTool? keeper;
    private long token;

    /// <summary>The keepers share this directory with an agent.</summary>
    public string? SocketDirectory { get; set; }

    public VmOrder Order => new() { VmUid = Uid, Token = token };

    public async Task CreateAsync() => (await Tool.BashAsync(
        $$"""
        set -e
        p={{prefix}}
        for place in lan a b pod-a pod-b guest; do ip netns add $p-$place; ip -n $p-$place link set lo up; done
        ip -n $p-lan link add br0 up type bridge
        ip -n $p-lan address add 192.0.2.1/24 dev br0
        ip -n $p-lan address add 2001:db8::1/64 dev br0 nodad
        for node in a b; do
          ip -n $p-$node link add br0 up type bridge
          ip -n $p-$node link add uplink mtu 9000 master br0 up type veth peer name node-$node mtu 9000 netns $p-lan
          ip -n $p-lan link set node-$node master br0 up
          ip -n $p-$node link add pod mtu 9000 master br0 up type veth peer name net1 mtu 9000 netns $p-pod-$node
          ip netns exec $p-$node nft 'table inet kube { chain forward { type filter hook forward priority 0; ct state invalid drop; }; }'
        done
        ip -n $p-guest link add eth0 mtu 9000 up type veth peer name tap
        ip -n $p-guest address add 192.0.2.10/24 dev eth0
        ip -n $p-guest address add 2001:db8::10/64 dev eth0 nodad
        """)).EnsureSuccess();

    public async Task<string> RunAsync(string place, string script) =>
        (await Tool.RunAsync("ip", "netns", "exec", $"{prefix}-{place}", "bash", "-ec", script)).EnsureSuccess().Trim();

    public void Start(string place, params string[] command) => programs.Add(StartIn(place, command));

    public async Task<AgentUnderTest> StartAgentAsync(string node)
    {
        AgentUnderTest agent =
            await AgentUnderTest.StartUnderAsync(["ip", "netns", "exec", $"{prefix}-{node}"], node, root.Path, root.File("arbiter"));
        programs.Add(agent);
        return agent;
    }

    /// <summary>Moves the guest to a new keeper, and returns when that has tried to connect it.</summary>
    /// <returns>The problem that the keeper reports.</returns>
    public async Task<string> MoveGuestAsync(string place, string network = OnBridge)
    {
        await (keeper?.DisposeAsync() ?? ValueTask.CompletedTask);
        string name = new TapDevice(Uid, ++token, index: 0, offloads: false).Name, sockets = SocketDirectory ?? root.File("s");
        await RunAsync(
            tap.Place, $"ip link set {tap.Name} down nomaster mtu 1500; ip link set {tap.Name} netns {prefix}-{place} name {name}");
        tap = (place, name);
        VmDirectory files = new(sockets, Uid, token);
        Directory.CreateDirectory(files.Qemu);
        await File.WriteAllTextAsync(files.KeeperState, VolumeDocument.ToJson(new KeeperState { State = VmState.Running }));
        string machine =
            $$"""
            {"memory": "1Gi", "disks": [{"name": "root", "volume": "v", "uid": "u1"}],
             "networks": [{"name": "lan", "mac": "52:54:00:00:00:01", {{network}}}]}
            """;
        keeper = StartIn(
            place, Built.Program("Colo.VmKeeper", "colo-vm-keeper"), "--socket-directory", sockets, "--vm-uid", Uid, "--token", $"{token}",
            "--machine", machine);

        // Until the keeper listens, an agent would probe the monitor, which takes only one connection.
        await Eventually.TrueAsync(() => File.Exists(files.KeeperSocket) || keeper.Process.HasExited, "the keeper listens");
        using Socket monitor = UnixListener.Open(Path.Combine(files.Qemu, VmDirectory.MonitorSocketName));
        TaskCompletionSource supervised = new(TaskCreationOptions.RunContinuationsAsynchronously);
        int rounds = 0;
        _ = ScriptedQemu.AnswerAsync(monitor, command =>
        {
            if (command == "announce-self" || (command == "query-status" && ++rounds > 1))
            {
                supervised.TrySetResult();
            }

            return (""" "return": {"status": "running", "qemu": {"major": 11, "minor": 0, "micro": 0}} """, null);
        });
        await Eventually.TrueAsync(() => supervised.Task.IsCompleted || keeper.Process.HasExited, "the keeper supervises the guest");
        supervised.Task.IsCompleted.ShouldBeTrue(keeper.Error);

        // QEMU would announce the guest instead.
        await Task.WhenAll(((string[])["lan", "a", "b"]).Select(each => RunAsync(each, "ip link set br0 type bridge fdb_flush")));
        return VolumeDocument.FromJson<KeeperState>(await File.ReadAllTextAsync(files.KeeperState)).Message;
    }

    /// <summary>Opens a TCP connection from the LAN, to which the test writes through a Unix socket.</summary>
    public async Task<Socket> ConnectAsync(string endpoint)
    {
        string path = root.File($"client{programs.Count}");
        Start("lan", "socat", $"UNIX-LISTEN:{path}", $"TCP:{endpoint},retry=600,interval=0.1");
        await Eventually.TrueAsync(() => File.Exists(path), "the client listens");
        Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await socket.ConnectAsync(new UnixDomainSocketEndPoint(path));
        return socket;
    }

    /// <summary>Each line is acknowledged before the next, so a node that misses them falls behind in both directions.</summary>
    public static async Task RequireEchoAsync(Socket connection)
    {
        using CancellationTokenSource limit = new(Eventually.Bound);
        await using NetworkStream stream = new(connection);
        foreach (byte[] line in Enumerable.Range(0, 3).Select(i => Encoding.ASCII.GetBytes($"echo {i}\n")))
        {
            byte[] answer = new byte[line.Length];
            await stream.WriteAsync(line, limit.Token);
            await stream.ReadExactlyAsync(answer, limit.Token);
            answer.ShouldBe(line);
        }
    }

    public async ValueTask DisposeAsync()
    {
        await (keeper?.DisposeAsync() ?? ValueTask.CompletedTask);
        foreach (IAsyncDisposable program in programs)
        {
            await program.DisposeAsync();
        }

        await Tool.BashAsync($"for place in lan a b pod-a pod-b guest; do ip netns delete {prefix}-$place; done");
        root.Dispose();
    }

    private RunningTool StartIn(string place, params string[] command) =>
        RunningTool.Start("ip", ["netns", "exec", $"{prefix}-{place}", .. command]);
}
