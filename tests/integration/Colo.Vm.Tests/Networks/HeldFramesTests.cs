using System.Globalization;
using System.Net.Sockets;
using Colo.Contracts;
using Colo.Linux;
using Colo.Testing;
using Colo.VmKeeper;
using Tool = Colo.Testing.Tool;

namespace Colo.Vm.Tests.Networks;

/// <summary>A Linux guest in lockstep on a bridge, with an address of IPv6 and one in a VLAN.</summary>
public sealed class HeldFramesTests : IAsyncDisposable
{
    private const string Ipv4 = "10.244.0.10", Ipv6 = "2001:db8::10", InVlan = "10.10.0.10";

    private readonly NetworkedVm vm = new(inPods: true) { IsBridged = true, MoreSpec = "hardwareVersion: 2" };
    private readonly TaggedPort port = new();

    public async ValueTask DisposeAsync()
    {
        await port.DisposeAsync();
        await vm.DisposeAsync();
    }

    [Fact, Trait("Run", "rare")]
    public async Task Connections_over_IPv6_and_in_a_VLAN_keep_each_confirmed_record_through_takeovers()
    {
        int rounds = int.Parse(Environment.GetEnvironmentVariable("COLO_KILL_ROUNDS") ?? "1", CultureInfo.InvariantCulture);
        await BootAsync();
        await ProtectAsync();
        await using RunningTool first = StartClient(Ipv6, "six"), second = StartClient(InVlan, "tagged");
        RunningTool[] clients = [first, second];

        for (int round = 0; round < rounds; round++)
        {
            await UntilEachConfirmsAsync(clients);
            (string node, long secondary) = (vm.Record.Primary!.Node, vm.Record.Secondary!.Token);
            await vm.RunAsync("vm", "test-failover");
            await vm.UntilAsync(status => status.Record.Primary?.Token == secondary, $"the secondary has taken over from {node}");
            await UntilEachConfirmsAsync(clients);
            await (round + 1 < rounds ? UntilInLockstepAsync() : Task.CompletedTask);
        }

        foreach ((RunningTool client, string name) in clients.Zip(["six", "tagged"]))
        {
            int confirmed = RecordsOf(client);
            (await vm.AskAsync($"{Ipv4}:7", $"run \"head -n {confirmed} /data/{name} | md5sum\"")).ShouldBe(
                (await Tool.BashAsync($"seq -f '{name} %.0f' {confirmed} | md5sum | xargs")).Output.Trim());
        }
    }

    [Theory, Trait("Run", "rare")]
    [InlineData(false)]
    [InlineData(true)]
    public async Task No_frame_leaves_before_its_checkpoint_even_without_a_keeper(bool comparesPackets)
    {
        await BootAsync();
        await ProtectAsync($"comparePackets: {(comparesPackets ? "true" : "false")}");
        await Tool.SignalAsync($"{vm.ProcessesOf(vm.Record.Primary!).Pids.Last()}", "KILL");

        (await FramesWithoutCheckpointAsync()).ShouldBe(0);

        await PingAsync(Ipv6, InVlan, $"-M do -s 8952 {Ipv6}", $"-M do -s 8972 {Ipv4}");
    }

    /// <summary>The control of the test above. The test takes the place of the process, and returns each marker at once.</summary>
    [Fact, Trait("Run", "rare")]
    public async Task A_planted_early_release_is_found()
    {
        await BootAsync();
        string directory = vm.ProcessesOf(vm.Record.Primary!).Files.Qemu;
        await using RunningTool start = RunningTool.Start(
            "sh", ["-c", $"cd '{directory}' && rm holder.pipe && mkfifo holder.pipe && echo ready && read -r _ <holder.pipe"]);
        await Eventually.TrueAsync(() => start.Output.Length > 0, "the pipe is replaced");
        using Socket keeper = UnixListener.Open(Path.Combine(directory, HolderProcess.SocketName));
        _ = HolderProgram.AnswerAsync(keeper);
        Task protecting = ProtectAsync();
        (await start.WaitAsync()).EnsureSuccess();
        NetworkStream[] qemu = [.. HolderProgram.Sockets.Select(name => HolderProgram.Connect(Path.Combine(directory, name), card: 0))];
        (Socket sent, Socket returned) = SocketPair.Create();
        _ = new FrameHold(qemu[0], qemu[1], new NetworkStream(sent), new NetworkStream(returned), comparesPackets: false, hasOffloads: true)
            .RunAsync();
        await protecting;

        (await FramesWithoutCheckpointAsync()).ShouldBeGreaterThan(0);

        GC.KeepAlive(qemu);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_secondary_is_replaced_if_the_process_that_holds_the_frames_dies()
    {
        await BootAsync();
        await ProtectAsync();
        (VmInstance primary, long secondary) = (vm.Record.Primary!, vm.Record.Secondary!.Token);
        string holder = PidBehind(primary, HolderProcess.SocketName);
        File.ReadLines($"/proc/{holder}/status").ShouldContain("CapPrm:\t0000000000000000");

        await Tool.SignalAsync(holder, "KILL");

        await vm.UntilAsync(status => status.Record.Secondary?.Token != secondary, "the lockstep has ended");
        await UntilInLockstepAsync();
        vm.Record.Primary.ShouldBe(primary);
        await PingAsync(Ipv6);
    }

    [Fact, Trait("Run", "rare")]
    public async Task The_keeper_starts_the_process_itself_if_the_image_of_QEMU_lacks_it()
    {
        await BootAsync();
        string pipe = Path.Combine(vm.ProcessesOf(vm.Record.Primary!).Files.Qemu, "holder.pipe");
        File.Delete(pipe);
        await File.Create(pipe).DisposeAsync();

        await ProtectAsync();

        (await FramesWithoutCheckpointAsync()).ShouldBe(0);
    }

    private static int RecordsOf(RunningTool client) => client.Output.Count('\n');

    private static async Task UntilEachConfirmsAsync(RunningTool[] clients)
    {
        foreach (RunningTool client in clients)
        {
            int before = RecordsOf(client);
            await Eventually.TrueAsync(() => RecordsOf(client) > before + 2 || client.Process.HasExited, "the connection continues");
            client.Process.HasExited.ShouldBeFalse(client.Error);
        }
    }

    private string PidBehind(VmInstance instance, string socketName)
    {
        using Socket socket = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        socket.Connect(new UnixDomainSocketEndPoint(Path.Combine(vm.ProcessesOf(instance).Files.Qemu, socketName)));
        byte[] credentials = new byte[3 * sizeof(int)];
        socket.GetRawSocketOption(optionLevel: 1, optionName: 17, credentials); // SO_PEERCRED
        return $"{BitConverter.ToInt32(credentials)}";
    }

    /// <summary>It ends at the first answer that is not its record.</summary>
    private RunningTool StartClient(string address, string name) => vm.StartIn("hub", "bash", "-c",
        $"""exec 3<>/dev/tcp/{address}/7; while echo {name} $((++n)) >&3 && read -r a <&3 && [ "$a" = "{name} $n" ]; do echo $n; done""");

    private async Task BootAsync()
    {
        await vm.BootAsync("mode: Lockstep, suspended: true");
        await port.OpenAsync(vm, "10.10.0.1/24");
        (await vm.BashAsync("hub", "ip address add 2001:db8::1/64 dev hub nodad")).EnsureSuccess();
        await vm.InGuestAsync(
            $"mount -t tmpfs data /data; ip link set eth0 mtu 9000; ip address add {Ipv6}/64 dev eth0; vconfig add eth0 10");
        await vm.InGuestAsync($"ip link set eth0.10 mtu 1500 up; ip address add {InVlan}/24 dev eth0.10");
        await PingAsync(Ipv6, InVlan);
    }

    private Task PingAsync(params string[] targets) => Task.WhenAll(targets.Select(target => Eventually.TrueAsync(
        async () => (await vm.BashAsync("hub", $"ping -c 1 -w 5 {target}")).ExitCode == 0, $"ping {target} is answered")));

    private async Task ProtectAsync(string more = "")
    {
        await vm.ApplyAsync($"mode: Lockstep, suspended: false, {more}");
        await UntilInLockstepAsync();
    }

    private Task UntilInLockstepAsync() => vm.UntilAsync(
        status => status is { Phase: VmPhase.Protected, Record.Secondary.Stage: InstanceStage.InSync }, "the VM is in lockstep");

    /// <summary>
    /// Freezes the secondary, which lets the primary run on unless a checkpoint has begun. The guest then sends frames of each kind.
    /// </summary>
    /// <returns>The number of frames that have reached its tap meanwhile.</returns>
    private async Task<long> FramesWithoutCheckpointAsync()
    {
        string secondary = PidBehind(vm.Record.Secondary!, VmDirectory.VncSocketName);
        while (true)
        {
            await Tool.SignalAsync(secondary, "STOP");
            Task<string> running = vm.InGuestAsync("true");
            if (await Task.WhenAny(running, Task.Delay(TimeSpan.FromSeconds(3), TestContext.Current.CancellationToken)) == running)
            {
                break;
            }

            await Tool.SignalAsync(secondary, "CONT");
            await running;
        }

        long before = await FramesAtTapAsync();
        await vm.InGuestAsync(
            "for to in 2001:db8::1 10.10.0.1 10.244.0.1 10.244.0.77; do ping -c 1 -W 1 -s 8000 $to & done >/dev/null; wait");
        long frames = await FramesAtTapAsync() - before;
        await Tool.SignalAsync(secondary, "CONT");
        await Eventually.TrueAsync(async () => await FramesAtTapAsync() >= before + 4, "the frames leave");
        return frames;
    }

    private async Task<long> FramesAtTapAsync() => long.Parse(
        (await vm.BashAsync(vm.Record.Primary!.Node, $"cat /sys/class/net/{TapDevice.Prefix}*/statistics/rx_packets")).EnsureSuccess(),
        CultureInfo.InvariantCulture);
}
