using System.Net;
using System.Net.Sockets;

namespace Colo.VmKeeper;

/// <summary>The DNS settings that a pod in the VM's namespace would have.</summary>
internal sealed record GuestDns(IReadOnlyList<IPAddress> Servers, IReadOnlyList<string> SearchDomains)
{
    /// <param name="resolvConf">The file of the VM's pod, whose first search domain names the operator's namespace.</param>
    public static GuestDns Parse(string resolvConf, string vmNamespace)
    {
        string[] domains = [.. ValuesOf("search").Select(domain => domain.TrimEnd('.')).Where(domain => domain.Length > 0)];
        if (domains is [_, var services, ..] && services.StartsWith("svc.", StringComparison.Ordinal))
        {
            domains[0] = $"{vmNamespace}.{services}";
        }

        IEnumerable<IPAddress> servers = ValuesOf("nameserver")
            .Select(text => IPAddress.TryParse(text, out IPAddress? address) ? address : null).OfType<IPAddress>()
            .Where(address => address.AddressFamily == AddressFamily.InterNetwork);
        return new([.. servers], domains);

        IEnumerable<string> ValuesOf(string keyword) => resolvConf.Split('\n')
            .Select(line => line.Split([' ', '\t', '\r'], StringSplitOptions.RemoveEmptyEntries))
            .Where(words => words.FirstOrDefault() == keyword).SelectMany(words => words.Skip(1));
    }
}
