using System.Net;
using System.Net.Sockets;
using Colo.Cli;
using Colo.Contracts;
using Colo.Testing;

namespace Colo.Vm.Tests.Access;

[Trait("Run", "rare")]
public sealed class LocalAccessTests
{
    private const string Protection = "mode: Restart";

    /// <summary>No network, and two more fields of the spec. The guest ignores the power button.</summary>
    private const string Fields = "[]\n  hardwareVersion: 2\n  shutdownTimeout: 1s";

    [Fact]
    public async Task A_VM_stops_starts_and_restarts()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Protection, networks: Fields);
        await vm.UntilProtectedAsync();
        long term = vm.Status.Record.Term;

        (await AfterAsync("stop", cutsPower: true)).Primary.ShouldBeNull();
        (await AfterAsync("start", cutsPower: false)).Term.ShouldBe(term + 1);
        (await AfterAsync("restart", cutsPower: true)).Term.ShouldBe(term + 2);
        await vm.UntilGuestCountsAsync(vm.Primary);

        async Task<VmRecord> AfterAsync(string verb, bool cutsPower)
        {
            await using RunningTool command = vm.Start("vm", verb);
            ToolResult result = await command.WaitAsync();
            result.ExitCode.ShouldBe(ExitCode.Ok, result.Error);
            result.Output.Contains("did not shut down within 1s", StringComparison.Ordinal).ShouldBe(cutsPower);
            await vm.UntilAsync(_ => true, "the status is read");
            return vm.Status.Record;
        }
    }

    [Fact]
    public async Task The_screen_and_the_console_lead_to_QEMU_for_their_own_user_only()
    {
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(Protection, networks: Fields);
        await vm.UntilGuestCountsAsync(vm.Primary);
        int port = LoopbackPort.FindFree();

        await using RunningTool proxy = vm.Start("vm", "vnc", "--proxy-only", $"--port={port}");
        await Eventually.TrueAsync(() => proxy.Error.Length > 0, "the proxy has started");
        proxy.Error.ShouldStartWith("Connect a VNC viewer");
        using TcpClient viewer = new();
        await viewer.ConnectAsync(IPAddress.Loopback, port, TestContext.Current.CancellationToken);
        using StreamReader screen = new(viewer.GetStream());
        (await screen.ReadLineAsync(TestContext.Current.CancellationToken)).ShouldBe("RFB 003.008");

        if (Environment.IsPrivilegedProcess)
        {
            string[] otherUser =
                ["--reuid=65534", "--regid=65534", "--clear-groups", "socat", "-u", $"TCP:127.0.0.1:{port},readbytes=3", "-"];
            (await Tool.RunAsync("setpriv", otherUser)).EnsureSuccess().ShouldBeEmpty();
            await Eventually.TrueAsync(() => proxy.Error.Contains("refused a connection", StringComparison.Ordinal), "the proxy says why");
        }

        await using RunningTool console = vm.Start("vm", "console");
        await console.Process.StandardInput.WriteAsync('\x1d');
        (await console.WaitAsync()).EnsureSuccess().ShouldContain("..");
    }
}
