using System.Net;

namespace Colo.Hosting;

public static class AdvertisedAddress
{
    /// <param name="configured">A host:port that takes precedence, or empty. Port 0 stands for the bound port.</param>
    /// <param name="nodeIp">Replaces a wildcard address. Empty if unknown.</param>
    public static string Of(string configured, IPEndPoint bound, string nodeIp)
    {
        if (configured.Length > 0)
        {
            int colon = configured.LastIndexOf(':');
            return configured[(colon + 1)..] == "0" ? $"{configured[..colon]}:{bound.Port}" : configured;
        }

        bool isWildcard = bound.Address.Equals(IPAddress.Any) || bound.Address.Equals(IPAddress.IPv6Any);
        return isWildcard && IPAddress.TryParse(nodeIp, out IPAddress? node)
            ? new IPEndPoint(node, bound.Port).ToString()
            : bound.ToString();
    }
}
