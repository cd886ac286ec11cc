using Colo.Contracts;
using Colo.Testing;
using Colo.VmKeeper;

namespace Colo.Vm.Tests.Access;

public sealed class AccessServerTests : IDisposable
{
    private readonly TempDirectory files = new();

    private static CancellationToken Token => TestContext.Current.CancellationToken;

    private VmDirectory Instance => new(files.File("s"), "uid", 1);

    [Fact]
    public async Task A_second_console_replaces_the_first()
    {
        await using EchoGuest guest = new(Instance, "erp");
        using StreamReader first = await ConsoleAsync();
        using StreamReader second = await ConsoleAsync();

        (await first.ReadLineAsync(Token)).ShouldBeNull();
    }

    [Fact]
    public async Task A_missing_socket_is_refused_with_its_reason()
    {
        await using EchoGuest guest = new(Instance, "erp");
        File.Delete(Path.Combine(Instance.Qemu, VmDirectory.VncSocketName));

        (await Should.ThrowAsync<IOException>(() => VmAccessSocket.ConnectAsync(Instance, VmChannel.Vnc, Token)))
            .Message.ShouldStartWith("QEMU does not serve vnc");
    }

    [Fact]
    public void A_keeper_on_the_network_of_its_node_has_no_route_for_ssh() =>
        AccessServer.SshOf(new() { Networks = [new() { Name = "lan", Bridge = "br0" }] }).ShouldBeNull();

    public void Dispose() => files.Dispose();

    private async Task<StreamReader> ConsoleAsync()
    {
        StreamReader console = new(await VmAccessSocket.ConnectAsync(Instance, VmChannel.Console, Token));
        (await console.ReadLineAsync(Token)).ShouldBe("login:");
        (await console.ReadLineAsync(Token)).ShouldBe("console of erp");
        return console;
    }
}
