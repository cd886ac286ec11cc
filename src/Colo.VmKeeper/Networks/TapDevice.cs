using System.Globalization;
using System.Security.Cryptography;
using System.Text;

namespace Colo.VmKeeper;

/// <summary>QEMU creates the tap, so it vanishes with QEMU. A secondary's tap stays down.</summary>
internal sealed class TapDevice(string vmUid, long instanceToken, int index, bool offloads)
{
    public const string Prefix = "colo";

    /// <summary>
    /// Filters for `tc`, in their order. Each is a classic BPF program that only returns its verdict: 0 passes, 2 drops. A frame with a
    /// VLAN tag has the protocol of that tag. QEMU announces the VM with RARP.
    /// </summary>
    private static readonly (string Protocol, int Verdict)[] LockstepFilters = [("ip", 0), ("arp", 0), ("rarp", 0), ("all", 2)];

    /// <summary>The name of an interface has at most 15 characters.</summary>
    public string Name { get; } =
        $"{Prefix}{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"{vmUid}/{instanceToken}")), 0, 5)}{index}";

    /// <summary>The filters of a lockstep see only packets that pass QEMU's own network code, without offloads.</summary>
    public IEnumerable<string> QemuArguments =>
    [
        "-netdev",
        $"tap,id=net{index},ifname={Name},script=no,downscript=no,"
            + (offloads ? $"{QemuCommand.VhostIfAvailable},vnet_hdr=on" : "vhost=off,vnet_hdr=off"),
    ];

    /// <param name="settings">Arguments of `ip link set`.</param>
    public async Task SetUpAsync(string settings, CancellationToken token)
    {
        await Tool.IpAsync($"link set dev {Name} {settings} up", token);
        await RemoveFiltersAsync(token);
    }

    /// <summary>Zero if the tap does not exist. Unlike /sys, this file always shows the network namespace of the process.</summary>
    public long CountPacketsOfGuest() => File.ReadLines("/proc/self/net/dev")
        .Select(line => line.Split([' ', ':'], StringSplitOptions.RemoveEmptyEntries))
        .Where(columns => columns[0] == Name).Sum(columns => long.Parse(columns[2], CultureInfo.InvariantCulture));

    public Task SetDownAsync() => Tool.IpAsync($"link set dev {Name} down", CancellationToken.None);

    public async Task DropUnheldFramesAsync(CancellationToken token)
    {
        await RemoveFiltersAsync(token);
        await Tool.RunAsync("tc", ["qdisc", "add", "dev", Name, "ingress"], token);
        foreach ((int at, (string protocol, int verdict)) in LockstepFilters.Index())
        {
            string filter = $"filter add dev {Name} ingress prio {at + 1} protocol {protocol} bpf direct-action bytecode";
            await Tool.RunAsync("tc", [.. filter.Split(' '), $"1,6 0 0 {verdict}"], token);
        }
    }

    private async Task RemoveFiltersAsync(CancellationToken token)
    {
        if ((await Tool.RunAsync("tc", ["qdisc", "show", "dev", Name], token)).Contains("qdisc ingress", StringComparison.Ordinal))
        {
            await Tool.RunAsync("tc", ["qdisc", "del", "dev", Name, "ingress"], token);
        }
    }
}
