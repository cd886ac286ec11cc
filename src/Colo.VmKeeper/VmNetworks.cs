using System.Security.Cryptography;
using System.Text;
using Colo.Contracts;

namespace Colo.VmKeeper;

/// <summary>Connects QEMU's tap devices to bridges. QEMU creates the taps, so they vanish with it. A secondary's taps stay down.</summary>
internal sealed class VmNetworks(VmMachine machine, string vmUid, long instanceToken)
{
    /// <summary>
    /// Filters for `tc`, in their order. Each is a classic BPF program that only returns its verdict: 0 passes, 2 drops. A frame with a
    /// VLAN tag has the protocol of that tag. QEMU announces the VM with RARP.
    /// </summary>
    private static readonly (string Protocol, int Verdict)[] LockstepFilters = [("ip", 0), ("arp", 0), ("rarp", 0), ("all", 2)];

    public IEnumerable<string> QemuArguments => machine.Networks.SelectMany((network, i) => Network(network, i, TapOf(i)));

    /// <summary>The name of an interface has at most 15 characters.</summary>
    public string TapOf(int index) =>
        $"colo{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"{vmUid}/{instanceToken}")), 0, 5)}{index}";

    /// <summary>True if a bridge was deleted. Always false if /sys shows another network namespace.</summary>
    public bool HasLostBridge => Enumerable.Range(0, machine.Networks.Count).Select(index => $"/sys/class/net/{TapOf(index)}")
        .Any(tap => Directory.Exists(tap) && !Directory.Exists($"{tap}/master"));

    /// <summary>Requires that each network exists. An interface that Multus has added to the pod gets a bridge.</summary>
    /// <exception cref="IOException">A network is missing.</exception>
    public Task PrepareAsync(CancellationToken token) => ForEachAsync(async (network, index) =>
    {
        await IpAsync($"link show dev {network.Bridge ?? $"net{index + 1}"}", token);
        if (network.Bridge is null)
        {
            await Task.WhenAny(IpAsync($"link add {BridgeOf(index)} type bridge", token)); // fails if it exists
            await IpAsync($"link set dev net{index + 1} master {BridgeOf(index)} up", token);
            await IpAsync($"link set dev {BridgeOf(index)} up", token);
        }
    });

    /// <summary>Call this only for a VM without a secondary. It also removes the filters of a lockstep.</summary>
    /// <exception cref="IOException">A network is missing. The others are connected.</exception>
    public async Task ConnectAsync(CancellationToken token)
    {
        if (machine.Networks.Any(network => network.Bridge is null))
        {
            await PrepareAsync(token);
        }

        // A bridge takes the lowest address of its ports as its own. The high address of the tap leaves that as it is.
        await ForEachAsync(async (network, index) =>
        {
            await IpAsync($"link set dev {TapOf(index)} address fe{network.Mac![2..]} master {BridgeOf(index)} up", token);
            await RemoveFiltersAsync(index, token);
        });
    }

    public Task DisconnectAsync() => ForEachAsync((_, index) => IpAsync($"link set dev {TapOf(index)} down", CancellationToken.None));

    /// <summary>QEMU holds only IPv4. Any other answer could confirm a write that the secondary VM has not made.</summary>
    /// <exception cref="IOException">The kernel lacks the filters.</exception>
    public Task DropUnheldFramesAsync(CancellationToken token) => ForEachAsync(async (_, index) =>
    {
        await RemoveFiltersAsync(index, token);
        await Tool.RunAsync("tc", ["qdisc", "add", "dev", TapOf(index), "ingress"], token);
        foreach ((int at, (string protocol, int verdict)) in LockstepFilters.Index())
        {
            string filter = $"filter add dev {TapOf(index)} ingress prio {at + 1} protocol {protocol} bpf direct-action bytecode";
            await Tool.RunAsync("tc", [.. filter.Split(' '), $"1,6 0 0 {verdict}"], token);
        }
    });

    private async Task RemoveFiltersAsync(int index, CancellationToken token)
    {
        if ((await Tool.RunAsync("tc", ["qdisc", "show", "dev", TapOf(index)], token)).Contains("qdisc ingress", StringComparison.Ordinal))
        {
            await Tool.RunAsync("tc", ["qdisc", "del", "dev", TapOf(index), "ingress"], token);
        }
    }

    /// <summary>QEMU's filters see only packets that pass its own network code, without offloads.</summary>
    private static string[] Network(VmNetworkSpec network, int index, string tap) =>
    [
        "-netdev", $"tap,id=net{index},ifname={tap},script=no,downscript=no,vhost=off,vnet_hdr=off",
        "-device", $"{(network.Model == NetworkModel.E1000 ? "e1000" : "virtio-net-pci")},netdev=net{index},mac={network.Mac},romfile=",
    ];

    private static Task<string> IpAsync(string arguments, CancellationToken token) => Tool.RunAsync("ip", arguments.Split(' '), token);

    private string BridgeOf(int index) => machine.Networks[index].Bridge ?? $"colobr{index}";

    private Task ForEachAsync(Func<VmNetworkSpec, int, Task> action) => Task.WhenAll(machine.Networks.Select(async (network, index) =>
    {
        try
        {
            await action(network, index);
        }
        catch (IOException e)
        {
            throw new IOException($"the network {network.Name} is not available: {e.Message.TrimEnd('.')}", e);
        }
    }));
}
