using Colo.Contracts;

namespace Colo.Cli.Nodes;

/// <summary>Explains the results of the probes that each agent sends over its replication network.</summary>
internal static class NetworkFindings
{
    public static IEnumerable<Finding> Of(ColoNodeStatus node) => node.Network switch
    {
        null or { Fault: null, Addresses: [] } => [],
        { Fault: { } fault } => [OfFault(fault.Split(". ", 2))],
        { Links: [] } network =>
        [
            Finding.Warning(
                $"No running agent shares a subnet with {string.Join(", ", network.Addresses)}.",
                "Give the other storage nodes an address in that subnet, with the same prefix length."),
        ],
        { } network => network.Links.Select(link => Of(link, isIpv6: network.Addresses.Any(address => address.Contains(':')))),
    };

    /// <param name="parts">The agent's text has the cause, and usually a second sentence with the remedy.</param>
    private static Finding OfFault(string[] parts) => Finding.Problem(
        $"It replicates on the usual network, because {parts[0]}.", parts is [_, var remedy] ? $"{remedy}." : "Correct that value.");

    private static Finding Of(NodeLink link, bool isIpv6) => link.State switch
    {
        LinkState.Up => Finding.Ok($"{link.Interface} carries packets of {link.Mtu} bytes"),
        LinkState.Testing => new(CheckResult.NotChecked, $"The link to {link.Node} is still being tested.", "Run the doctor again."),
        LinkState.DropsLargePackets => Finding.Problem(
            $"The link to {link.Node} on {link.Interface} drops packets of {link.Mtu} bytes, so they replicate on the usual network.",
            "Set the same MTU on both interfaces, and allow it on each switch between them."),
        LinkState.Lossy => Finding.Problem(
            $"The link to {link.Node} on {link.Interface} has lost packets, so they replicate on the usual network.",
            "If that lasts, check the cable, and the error counters of both interfaces."),
        _ => Finding.Problem(
            $"{link.Node} does not answer on {link.Interface}, so they replicate on the usual network.",
            "Check the cable. Allow the ports agent.ports.link (UDP and TCP) and agent.ports.replication on both interfaces."
            + (isIpv6 ? " With firewalld, set IPv6_rpfilter to loose or no." : "")),
    };
}
