using System.Globalization;
using System.Security.Cryptography;
using System.Text;
using Colo.Linux;
using Colo.Linux.Devices;
using Microsoft.Win32.SafeHandles;

namespace Colo.VmKeeper;

/// <summary>QEMU creates the tap, so it vanishes with QEMU. A secondary's tap stays down.</summary>
internal sealed class TapDevice(string vmUid, long instanceToken, int index, bool offloads, bool vhost = false)
{
    public const string Prefix = "colo";

    /// <summary>The tap of a VM that has booted with 0.1.0 may have filters with the priorities 1 to 4.</summary>
    private const int AnnouncementPriority = 5, NestedTagsPriority = 6;

    /// <summary>Classic BPF. The kernel has moved the first tag out of the frame, so the protocol is what follows that tag.</summary>
    private const string NestedTagsProgram = "10,"
        + "32 0 0 4294963200," // load the protocol (SKF_AD_PROTOCOL)
        + "21 7 0 33024,21 6 0 34984,21 5 0 37120," // drop 0x8100, 0x88a8 and 0x9100
        + "32 0 0 4294963248,21 2 0 0," // pass a frame without a tag (SKF_AD_VLAN_TAG_PRESENT)
        + "32 0 0 4294963260,21 0 1 33024," // drop unless the tag is 0x8100 (SKF_AD_VLAN_TPID)
        + "6 0 0 0,6 0 0 2"; // pass, drop

    /// <summary>The name of an interface has at most 15 characters.</summary>
    public string Name { get; } =
        $"{Prefix}{Convert.ToHexStringLower(SHA256.HashData(Encoding.UTF8.GetBytes($"{vmUid}/{instanceToken}")), 0, 5)}{index}";

    /// <summary>With vhost, the frames bypass QEMU's filters, so a lockstep could not hold them.</summary>
    public IEnumerable<string> QemuArguments =>
    [
        "-netdev",
        $"tap,id=net{index},ifname={Name},script=no,downscript=no,"
            + $"{(offloads && vhost ? QemuCommand.VhostIfAvailable : "vhost=off")},vnet_hdr={(offloads ? "on" : "off")}",
    ];

    /// <summary>A running QEMU may not create a tap, so it gets the only descriptor of one. It may not open vhost either.</summary>
    public async Task AddToAsync(QmpClient monitor, CancellationToken token)
    {
        using (SafeFileHandle tap = TapFile.Create(Name, offloads))
        {
            await monitor.PassAsync($"net{index}", tap, token);
        }

        await monitor.RunAsync("netdev_add", new() { ["type"] = "tap", ["id"] = $"net{index}", ["fd"] = $"net{index}" }, token);
    }

    /// <summary>Starts no program, because a paused guest may wait for it.</summary>
    public void SetUp() => Ipv4Interface.SetUp(Name);

    /// <summary>Zero if the tap does not exist. Unlike /sys, this file always shows the network namespace of the process.</summary>
    public long CountPacketsOfGuest() => File.ReadLines("/proc/self/net/dev")
        .Select(line => line.Split([' ', ':'], StringSplitOptions.RemoveEmptyEntries))
        .Where(columns => columns[0] == Name).Sum(columns => long.Parse(columns[2], CultureInfo.InvariantCulture));

    public Task SetDownAsync() => Tool.IpAsync($"link set dev {Name} down", CancellationToken.None);

    /// <summary>
    /// A bridge checks only the first 802.1Q tag, and removes it on a port with that VLAN untagged. The next switch would obey a second
    /// tag. This filter stays until the tap vanishes.
    /// </summary>
    public async Task DropNestedTagsAsync(CancellationToken token)
    {
        await Tool.RunAsync("tc", ["qdisc", "replace", "dev", Name, "ingress"], token);
        await SetFilterAsync(NestedTagsPriority, "all bpf direct-action", NestedTagsProgram, [], token);
    }

    /// <summary>Adds a tag to untagged RARP. It needs the queue that <see cref="DropNestedTagsAsync"/> adds.</summary>
    public Task TagAnnouncementsAsync(int vlan, CancellationToken token) => SetFilterAsync(
        AnnouncementPriority, "rarp bpf", $"1,6 0 0 {uint.MaxValue}", ["action", "vlan", "push", "id", $"{vlan}"], token);

    /// <summary>Removes the last filter first, because it may drop all that the others have not passed.</summary>
    public async Task RemoveTemporaryFiltersAsync(CancellationToken token)
    {
        string filters = await Tool.RunAsync("tc", ["filter", "show", "dev", Name, "ingress"], token);
        for (int priority = AnnouncementPriority; priority > 0; priority--)
        {
            if (filters.Contains($" pref {priority} ", StringComparison.Ordinal))
            {
                await Tool.RunAsync("tc", ["filter", "del", "dev", Name, "ingress", "prio", $"{priority}"], token);
            }
        }
    }

    private Task<string> SetFilterAsync(int priority, string kind, string program, string[] actions, CancellationToken token) =>
        Tool.RunAsync(
            "tc",
            [.. $"filter replace dev {Name} ingress prio {priority} handle 1 protocol {kind} bytecode".Split(' '), program, .. actions],
            token);
}
