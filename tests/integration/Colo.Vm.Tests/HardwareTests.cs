using System.Text.Json;
using Colo.Cli.Manifests;
using Colo.Contracts;
using Colo.Control;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

public sealed class HardwareTests
{
    private const string Released =
        """
        apiVersion: colo.dev/v1alpha1
        kind: ProtectedVirtualMachine
        metadata: {name: erp}
        spec:
          memory: 1Gi
          disks: [{name: root, volume: root}, {name: data, volume: data}]
          networks: [{name: lan, bridge: br0, mac: "52:54:00:00:00:01"}]

        """;

    /// <summary>The options that only say where QEMU finds something, or what it may do.</summary>
    private static readonly string[] OptionsOfTheNode = ["-drive", "-netdev", "-chardev", "-qmp"];

    [Theory]
    [InlineData("Restart")]
    [InlineData("Lockstep")]
    public void A_released_manifest_gets_the_hardware_of_the_release_3640cc10_without_suspend_to_RAM(string mode)
    {
        string[] arguments = ArgumentsOf(Released + $"  protection: {{mode: {mode}}}");

        string.Join(' ', arguments.Where((word, i) => !OptionsOfTheNode.Any(o => o == word || o == arguments.ElementAtOrDefault(i - 1))))
            .ShouldBe(
                "-machine pc -nodefaults -no-user-config -display none -cpu qemu64 -smp 1 -m 1073741824B -serial chardev:console"
                + " -global PIIX4_PM.disable_s3=1"
                + " -device virtio-blk-pci,drive=disk-root,serial=root,bootindex=1,cyls=16383,heads=16,secs=63"
                + " -device virtio-blk-pci,drive=disk-data,serial=data,cyls=16383,heads=16,secs=63"
                + " -device virtio-net-pci,netdev=net0,mac=52:54:00:00:00:01,romfile= -S");
        After("-netdev", arguments).ShouldEndWith("vhost=off,vnet_hdr=off");
    }

    [Theory]
    [InlineData(1, false)]
    [InlineData(2, true)]
    public void A_VM_that_an_older_release_has_booted_keeps_its_sleep_states(int version, bool hides)
    {
        VmMachine machine = new() { HardwareVersion = version };

        QemuArguments.Of(machine, new(), token: 1, new(machine, new(), _ => throw new NotSupportedException()))
            .Contains("PIIX4_PM.disable_s3=1", StringComparer.Ordinal).ShouldBe(hides);
    }

    [Theory]
    [InlineData("hardwareVersion: 2")]
    [InlineData("firmware: Uefi")]
    public void A_new_vm_gets_an_x86_64_v2_processor_unless_it_has_stored_another(string field)
    {
        After("-cpu", ArgumentsOf($"{Released}  {field}")).ShouldContain("sse4.2=on");
        After("-cpu", ArgumentsOf($"{Released}  {field}\n  cpu: {{model: qemu64}}")).ShouldBe("qemu64");
    }

    [Fact]
    public void The_status_shows_only_addresses_that_other_machines_can_use()
    {
        const string Interfaces =
            """
            [{"ip-addresses": [{"ip-address": "127.0.0.1"}, {"ip-address": "::1"}]}, {"name": "down"},
             {"ip-addresses": [{"ip-address": "fd00::5"}, {"ip-address": "fe80::1"}, {"ip-address": "-x"}, {"ip-address": "10.0.0.5"}]}]
            """;

        AgentAnswer answer = new() { Addresses = AgentTranslator.AddressesIn(new("agent", JsonElement.Parse(Interfaces))) };

        answer.Addresses.Select(address => $"{address}").ShouldBe(["10.0.0.5", "fd00::5"]);
    }

    private static string After(string option, string[] arguments) => arguments[Array.IndexOf(arguments, option) + 1];

    private static string[] ArgumentsOf(string manifest)
    {
        VmSpec spec = VolumeManifest.Parse(manifest).Vms[0].Spec;
        ObservedDisk[] disks = [.. spec.Disks.Select(disk => new ObservedDisk(disk.Name) { Uid = disk.Name, Primary = "a" })];
        VmMachine machine = VmPlanner.Plan(new("uid", spec, new(), disks, DateTimeOffset.UnixEpoch)).Next!.Machine!;
        return [.. QemuArguments.Of(machine, new(), token: 1, new(machine, new(), _ => throw new NotSupportedException()))];
    }
}
