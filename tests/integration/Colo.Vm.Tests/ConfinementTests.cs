using System.Net.Sockets;
using Colo.Contracts;
using Colo.Testing;
using Colo.Testing.Local;
using Colo.Vm.Tests.Networks;
using Colo.VmKeeper;

namespace Colo.Vm.Tests;

/// <summary>The users and capabilities of the processes that parse a guest's bytes.</summary>
public sealed class ConfinementTests
{
    private static readonly string[] AllIds = ["         0          0 4294967295"];

    [Fact(NeedsRoot = true)]
    public async Task Qemu_has_no_privileges_and_still_migrates_and_reaches_a_restarted_agent()
    {
        await using LocalVmUnderTest vm = await MigrationTests.RunningAsync(
            new(HardwareVersion: 2) { Spec = "cloudInit: {userData: '#cloud-config'}", NodeTimeout = "60s" });
        QemuRights.RequireNone(vm.QemuPidOf(vm.Primary));
        await vm.RunAsync("vm", "migrate");
        await MigrationTests.UntilSteadyAsync(vm);
        VmInstance target = vm.Primary;
        QemuRights.RequireNone(vm.QemuPidOf(target));

        await vm.KillAgentAsync(target.Node);
        await vm.RunAsync("start-agent", target.Node);

        await vm.UntilGuestCountsAsync(target);
        vm.Primary.Token.ShouldBe(target.Token);
    }

    [Theory(NeedsRoot = true)]
    [InlineData(DiskDevice.Virtio)]
    public async Task A_qemu_that_cannot_change_its_user_runs_no_guest(DiskDevice device)
    {
        using TempDirectory directory = new();
        string trace = directory.File("trace");
        await using LocalVmUnderTest vm = await LocalVmUnderTest.StartAsync(
            "mode: Restart",
            $"""
            [[ $LIMITED ]] || LIMITED=1 exec setpriv --bounding-set=-setuid "$0" "$@"
            [[ $1 == -help ]] || set -- "$@" -D '{trace}'.$$ -trace blk_co_preadv -trace nbd_receive_negotiate_size_flags
            """,
            guest: new(HardwareVersion: 2, Device: device) { Spec = "cloudInit: {userData: '#cloud-config'}" });

        await vm.UntilAsync(status => status.Record.PrimaryFailure is not null, "the VM has failed");

        vm.Status.Record.PrimaryFailure!.Message.ShouldContain("Failed to setuid");
        string events = string.Concat(Directory.GetFiles(directory.Path).Select(File.ReadAllText));
        events.ShouldContain("nbd_receive_negotiate_size_flags");
        events.ShouldNotContain("blk_co_preadv");
    }

    [Fact(NeedsRoot = true), Trait("Run", "rare")]
    public Task A_qemu_with_a_sata_disk_that_cannot_change_its_user_runs_no_guest() =>
        A_qemu_that_cannot_change_its_user_runs_no_guest(DiskDevice.Sata);

    [Fact(NeedsRoot = true)]
    [Trait("Run", "rare")]
    public async Task Only_a_process_without_rights_reads_the_dhcp_requests_and_the_answers_of_the_agent()
    {
        await using NetworkedVm vm = new(inPods: true, hasAgent: true);
        await vm.BootAsync("mode: Restart");
        await UntilAgentReportsAsync(PodNetwork.GuestAddress);
        string reader = await RequireConfinedAsync();

        await Testing.Tool.SignalAsync(reader, "KILL");

        (await vm.InGuestAsync("udhcpc -fq -t 0 -T 1 -s /bin/true")).ShouldContain($"lease of {PodNetwork.GuestAddress}");
        await vm.InGuestAsync("ip address add 192.0.2.1/32 dev eth0");
        await UntilAgentReportsAsync("192.0.2.1");
        (await RequireConfinedAsync()).ShouldNotBe(reader);

        Task UntilAgentReportsAsync(string address) =>
            vm.UntilAsync(status => status.Addresses?.Contains(address, StringComparer.Ordinal) == true, $"the agent reports {address}");

        async Task<string> RequireConfinedAsync()
        {
            string dhcp = await HolderAsync($"ss -Huapn 'sport = :{DhcpServer.Port}'");
            string end = $"ss -Hxn | awk '$5 ~ /{QemuCommand.AgentSocketName}$/ {{ print $8 }}'";
            (await HolderAsync($"ss -Hxpn | awk -v end=$({end}) '$6 == end'")).ShouldBe(dhcp);
            string qemu = await HolderAsync($"ss -Hxlpn | grep -F {QemuCommand.AgentSocketName}");
            QemuRights.RequireNone(qemu);
            QemuRights.RequireNone(dhcp, needsFilter: false);
            UserOf(dhcp).ShouldNotBe(UserOf(qemu));
            return dhcp;
        }

        async Task<string> HolderAsync(string sockets) =>
            (await vm.BashAsync(vm.Record.Primary!.Node, $@"{sockets} | grep -oP 'pid=\K\d+' | sort -u")).EnsureSuccess()
                .Split('\n', StringSplitOptions.RemoveEmptyEntries).ShouldHaveSingleItem();

        static string UserOf(string pid) =>
            File.ReadLines($"/proc/{pid}/status").First(line => line.StartsWith("Uid:", StringComparison.Ordinal));
    }

    [Theory(NeedsRoot = true)]
    [InlineData("--bounding-set=-setuid", "needs the capabilities SETUID and SETGID")]
    [InlineData("--securebits=+no_setuid_fixup", "has kept a capability")]
    public async Task A_reader_that_cannot_give_up_its_rights_ends(string limit, string reason)
    {
        using TempDirectory directory = new(onTmpfs: true);
        using Socket keeper = UnixListener.Open(directory.File("s"), SocketType.Seqpacket);

        ToolResult result = await Testing.Tool.RunAsync(
            "setpriv", limit, Built.Program("Colo.VmKeeper", "colo-vm-keeper"), ReaderProgram.Verb, "65534", directory.File("s"), "");

        result.ExitCode.ShouldBe(1);
        result.Output.ShouldContain(reason);
    }

    [Fact]
    public void Only_printable_text_of_a_limited_length_leaves_the_reader() =>
        new AgentAnswer { Reason = "a\n\u001bé" + new string('x', 1000) }.Reason.ShouldBe("a???" + new string('x', 252));

    [Fact]
    public void Each_vm_has_its_own_user() =>
        Enumerable.Range(0, 1000).Select(number => QemuUser.Of($"vm-{number}", AllIds)!.Value).ShouldBeUnique();

    [Fact]
    public void In_a_rootless_container_the_user_is_one_of_its_ids() =>
        QemuUser.Of("vm", ["0 1000 1", "1 100000 65536"])!.Value.ShouldBeInRange(32768u, 60000u);

    [Fact]
    public void The_firewall_rejects_each_metadata_service_for_the_guest_and_for_qemu()
    {
        string[] chains = PodFirewall.RulesOf(new() { Name = "default" }, "colo0").Split("chain ");

        foreach (string name in (string[])["outgoing ", "output "])
        {
            string chain = chains.Single(text => text.StartsWith(name, StringComparison.Ordinal));
            MetadataServices.Networks.ShouldAllBe(network => chain.Contains($" daddr {network} reject", StringComparison.Ordinal));
        }
    }
}
