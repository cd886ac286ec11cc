namespace Colo.VmKeeper;

/// <summary>The nftables rules of a pod whose guest is on the pod network.</summary>
internal static class PodFirewall
{
    /// <summary>
    /// A guest shares the address of its pod, so no NetworkPolicy can distinguish it from QEMU. Its source ports can: they lie below the
    /// ephemeral ones, and each such pod drops them before they reach a port of the lockstep.
    /// </summary>
    private const string GuestSourcePorts = "1024-29999";

    private const string Uplink = PodInterface.Name;
    private const string Guest = PodNetwork.GuestAddress;

    private static readonly string RejectMetadata = string.Join(
        '\n', MetadataServices.Networks.Select(network => $"{(network.Contains(':') ? "ip6" : "ip")} daddr {network} reject"));

    /// <summary>One transaction that replaces earlier rules. Open connections stay.</summary>
    public static string RulesOf(VmNetworkSpec network, string tap) => $"{Translation(network, tap)}\n{Filter(tap)}";

    private static string Translation(VmNetworkSpec network, string tap) =>
        $$"""
        add table ip colo
        flush table ip colo
        table ip colo {
          chain prerouting {
            type nat hook prerouting priority -100;
            iifname "{{tap}}" ip daddr { 255.255.255.255, {{PodNetwork.Gateway}} } udp dport 67 dnat to :{{DhcpServer.Port}}
            {{string.Join('\n', PodNetwork.PortsOf([network]).Select(pair => Forward(pair.Port, pair.PodPort)))}}
          }
          chain postrouting {
            type nat hook postrouting priority 100;
            oifname "{{tap}}" ip saddr {{PodNetwork.Gateway}} udp sport {{DhcpServer.Port}} snat to :67
            oifname "{{Uplink}}" ip saddr {{Guest}} meta l4proto tcp masquerade to :{{GuestSourcePorts}}
            oifname "{{Uplink}}" ip saddr {{Guest}} masquerade
          }
        }
        """;

    private static string Forward(VmPortSpec port, int podPort) =>
        $"iifname \"{Uplink}\" {port.LowerCaseProtocol} dport {podPort} dnat to {Guest}:{port.Port}";

    /// <summary>
    /// The pattern colo* also covers the bridges for Multus. The reset ends the guest's connections of an earlier pod. A DNS server may
    /// have the address of a metadata service. The chain output applies to QEMU itself.
    /// </summary>
    private static string Filter(string tap) =>
        $$"""
        add table inet colo
        flush table inet colo
        table inet colo {
          chain input {
            type filter hook input priority 0;
            ct state established,related accept
            iifname "{{tap}}" udp dport {{DhcpServer.Port}} accept
            iifname "{{tap}}" icmp type echo-request accept
            iifname "colo*" drop
            udp dport {{DhcpServer.Port}} drop
            tcp sport {{GuestSourcePorts}} drop
          }
          chain output {
            type filter hook output priority 0;
            ct state established,related accept
            {{RejectMetadata}}
          }
          chain outgoing {
            ct state established,related accept
            meta l4proto { tcp, udp } th dport 53 ct state new accept
            {{RejectMetadata}}
            ct state new tcp flags & syn == 0 reject with tcp reset
            ct state new accept
          }
          chain forward {
            type filter hook forward priority 0;
            iifname "{{tap}}" oifname "{{Uplink}}" ip saddr {{Guest}} jump outgoing
            oifname "{{tap}}" ct state established,related accept
            oifname "{{tap}}" iifname "{{Uplink}}" ct status dnat accept
            iifname { "{{tap}}", "{{Uplink}}" } drop
            oifname { "{{tap}}", "{{Uplink}}" } drop
          }
        }
        """;
}
