using System.Net.Sockets;
using System.Text;
using Colo.Cli.Installation.Local;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;

namespace Colo.Vm.Tests.Networks;

/// <summary>The Linux guest of eng/vm-guest under `coloctl local`, in the network namespaces of pods.sh.</summary>
internal sealed class NetworkedVm(bool inPods, bool hasAgent = false) : IAsyncDisposable
{
    private static readonly string Script = Path.Combine(Built.Repository, "tests/integration/Colo.Vm.Tests/Networks/pods.sh");

    private readonly TempDirectory directory = new();
    private readonly string prefix = $"colo-{Guid.NewGuid():N}";
    private RunningTool? server;
    private ProtectedVirtualMachine? vm;

    /// <summary>Puts the guest on a bridge of each node, with the address 10.244.0.10.</summary>
    public bool IsBridged { get; init; }

    /// <summary>One more line of the VM's spec.</summary>
    public string MoreSpec { get; init; } = "";

    public VmRecord Record => vm!.Status!.Record;

    private LocalLayout Layout => new(directory.File("local"));

    public static string AddressOf(VmInstance instance) => instance.Node == "node-a" ? "10.244.0.2" : "10.244.0.3";

    public VmProcesses ProcessesOf(VmInstance instance) => new(Layout, instance.Node, vm!.Metadata.Uid!, instance.Token);

    /// <summary>Also starts a server outside the pods, which answers on port 80 with the address of its client.</summary>
    /// <returns>The output of `vm up`.</returns>
    public async Task<string> BootAsync(string protection)
    {
        Assert.SkipUnless(Environment.IsPrivilegedProcess, "network namespaces need root");
        (await Tool.RunAsync(
            "env", $"GUEST_AGENT={(hasAgent ? 1 : 0)}", Script, "up", prefix, directory.Path,
            IsBridged ? "nodes" : inPods ? "pods" : "machine", Built.Program("Colo.VmKeeper", "colo-vm-keeper"))).EnsureSuccess();
        server = StartOutside("socat", "TCP4-LISTEN:80,fork", "SYSTEM:echo $SOCAT_PEERADDR");
        await RunAsync("up", "-f", directory.File("volume.yaml"));
        (await Tool.RunAsync("nbdcopy", "--flush", directory.File("boot.img"), $"nbd+unix:///?socket={Layout.GuestSocket("boot")}"))
            .EnsureSuccess();
        string output = await ApplyAsync(protection);
        await UntilConsoleShowsAsync("The guest is ready");
        return output;
    }

    public async Task<string> ApplyAsync(string protection, string moreDisks = "", string moreCards = "")
    {
        string network = IsBridged ? "bridge: hub" : "ports: [{port: 7}, {port: 9, protocol: UDP, localPort: 2009}]";
        await File.WriteAllTextAsync(directory.File("vm.yaml"),
            $$"""
            apiVersion: colo.dev/v1alpha1
            kind: ProtectedVirtualMachine
            metadata: {name: guest}
            spec:
              memory: {{(hasAgent ? 256 : 128)}}Mi
              {{(hasAgent ? "hardwareVersion: 2" : "")}}
              disks: [{name: boot, volume: boot}{{moreDisks}}]
              {{MoreSpec}}
              networks: [{name: default, {{network}}}{{moreCards}}]
              protection: {heartbeatTimeout: 30s, {{protection}}}
            """);
        string output = await RunAsync("vm", "up", "-f", directory.File("vm.yaml"));
        await UntilAsync(_ => true, "the VM has a status");
        return output;
    }

    public Task UntilAsync(Func<VmStatus, bool> holds, string what) => Eventually.TrueAsync(
        async () => holds(
            (vm = (await new ControlClient(Layout).SendAsync(new(ControlVerb.ListVms), CancellationToken.None)).Vms[0]).Status!),
        what);

    /// <summary>Sends a line from outside the pods until the guest answers.</summary>
    public async Task<string> AskAsync(string endpoint, string line)
    {
        string answer = "";
        await Eventually.TrueAsync(
            async () => (answer = (await BashAsync("hub", $"echo {line} | socat -t 20 - TCP:{endpoint},connect-timeout=3")).Output) != "",
            $"{endpoint} answers");
        return answer.Trim();
    }

    /// <param name="place">The name of a node for its pod, or hub.</param>
    public Task<ToolResult> BashAsync(string place, string script) =>
        Tool.RunAsync("ip", "netns", "exec", $"{prefix}-{place}", "bash", "-c", script);

    public RunningTool StartIn(string place, params string[] command) =>
        RunningTool.Start("ip", ["netns", "exec", $"{prefix}-{place}", .. command]);

    /// <summary>Runs a command on the guest's console, and returns its output.</summary>
    public async Task<string> InGuestAsync(string command)
    {
        string mark = $"{Guid.NewGuid():N}"[..8];
        using Socket console = new(AddressFamily.Unix, SocketType.Stream, ProtocolType.Unspecified);
        await console.ConnectAsync(new UnixDomainSocketEndPoint(PrimaryFiles.ConsoleSocket));

        // Ctrl-U clears the line. A takeover may return to a checkpoint in which the last command was half typed.
        await console.SendAsync(Encoding.ASCII.GetBytes($"\u0015echo {mark}''-; {command} </dev/null; echo {mark}''-end\n"));
        using StreamReader reader = new(new NetworkStream(console));
        using CancellationTokenSource limit = new(Eventually.Bound);
        StringBuilder output = new();
        while (await reader.ReadLineAsync(limit.Token) is { } line && line != $"{mark}-end")
        {
            output.AppendLine(line);
        }

        return output.ToString().Split($"{mark}-")[^1].Trim();
    }

    public async Task<string> RunAsync(params string[] arguments)
    {
        await using RunningTool tool = StartOutside(
        [
            "env", $"COLO_QEMU={directory.File("qemu")}", $"COLO_VM_KEEPER={directory.File("keeper")}", "COLO_VM_ACCELERATOR=tcg",
            Built.Program("Colo.Cli", "coloctl"), "local", .. arguments, "--dir", Layout.Root,
        ]);
        return (await tool.WaitAsync()).EnsureSuccess();
    }

    public async ValueTask DisposeAsync()
    {
        foreach (string log in LocalState.NodeNames.Select(Layout.VmLog).Where(File.Exists))
        {
            TestContext.Current.TestOutputHelper?.WriteLine(await File.ReadAllTextAsync(log));
        }

        if (server is not null)
        {
            await server.DisposeAsync();
            await RunAsync("down", "--delete-data");
        }

        await Tool.RunAsync(Script, "down", prefix);
        directory.Dispose();
    }

    private VmDirectory PrimaryFiles => ProcessesOf(Record.Primary!).Files;

    private RunningTool StartOutside(params string[] command) => StartIn("hub", command);

    private Task UntilConsoleShowsAsync(string text) => Eventually.TrueAsync(
        async () => (await File.ReadAllTextAsync(PrimaryFiles.ConsoleLog)).Contains(text, StringComparison.Ordinal), text);
}
