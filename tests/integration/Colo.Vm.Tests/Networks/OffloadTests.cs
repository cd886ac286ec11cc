using Colo.Contracts;
using Colo.Control;
using Colo.Testing.Local;
using Colo.VmKeeper;
using Tool = Colo.Testing.Tool;

namespace Colo.Vm.Tests.Networks;

public sealed class OffloadTests
{
    [Theory]
    [InlineData(true, "false")]
    [InlineData(false, "true")]
    public async Task Only_a_vm_that_has_booted_before_keeps_the_offloads_of_recent_kernels(bool isNewBoot, string value)
    {
        VmSpec spec = new()
        {
            Memory = new(1 << 30),
            HardwareVersion = 2,
            Disks = [new() { Name = "root", Volume = "root" }],
            Networks = [new() { Name = "lan", Bridge = "br0" }],
        };
        ObservedDisk disk = new("root") { Uid = "root", Primary = "a" };
        VmMachine machine = VmPlanner.Plan(new("uid", spec, new(), [disk], DateTimeOffset.UnixEpoch)).Next!.Machine!;
        machine = isNewBoot ? machine : machine with { PortableOffloads = false };
        string card = new VmNetworks(machine, new(), _ => throw new NotSupportedException()).QemuArguments.Last();
        string qemu = (await Tool.RunAsync(Path.Combine(Built.Repository, "eng/qemu.sh"))).EnsureSuccess().Trim();
        string script = QemuCommand.Of(
            qemu, "tcg", isSecondary: false, user: null,
            ["-S", "-nodefaults", "-display", "none", "-monitor", "stdio", "-netdev", "hubport,id=net0,hubid=0", "-device", card]);

        string devices = (await Tool.BashAsync($"printf 'info qtree\\nquit\\n' | sh -c {QemuCommand.Quote(script)}")).EnsureSuccess();

        devices.Split('\n').Select(line => line.Trim().Split(" = ")).Where(pair => pair[0].Contains("_uso") || pair[0].Contains("_tunnel"))
            .Select(pair => pair[1]).ShouldBe(Enumerable.Repeat(value, 7));
    }
}
