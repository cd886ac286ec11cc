using System.Net;

namespace Colo.Contracts;

/// <summary>The value that names a replication network: subnets and interfaces, separated by commas.</summary>
public sealed record NetworkChoice(IReadOnlyList<IPNetwork> Subnets, IReadOnlyList<string> Interfaces)
{
    /// <summary>In a Node's annotation, this turns the network off.</summary>
    public const string None = "none";

    public const string Allowed = "subnets such as 10.10.0.0/24, or names of interfaces, separated by commas";

    /// <summary>A node with a direct cable to each of several others has an address for each.</summary>
    public const int MaxAddresses = 8;

    /// <summary>IFNAMSIZ, less the terminator.</summary>
    public const int MaxInterfaceLength = 15;

    /// <returns>Null if the text is invalid.</returns>
    public static NetworkChoice? Parse(string text)
    {
        string[] parts = text.Split(',', MaxAddresses + 1, StringSplitOptions.TrimEntries);
        string[] interfaces = [.. parts.Where(IsInterface)];
        IPNetwork[] subnets = [.. parts.Select(part => LinkAddress.Parse(part)?.Subnet).OfType<IPNetwork>()];
        return parts.Length <= MaxAddresses && interfaces.Length + subnets.Length == parts.Length ? new(subnets, interfaces) : null;
    }

    public bool Includes(string @interface, IPAddress address) =>
        Interfaces.Contains(@interface, StringComparer.Ordinal) || Subnets.Any(subnet => subnet.Contains(address));

    /// <summary>A name that starts with a digit is a subnet that lacks its prefix length.</summary>
    private static bool IsInterface(string name) => name.Length is > 0 and <= MaxInterfaceLength && char.IsAsciiLetter(name[0])
        && name.All(c => char.IsAsciiLetterOrDigit(c) || c is '-' or '_' or '.');
}

/// <summary>An address with the length of its prefix, such as 10.10.0.1/24.</summary>
public sealed record LinkAddress(IPAddress Ip, int PrefixLength)
{
    public IPNetwork Subnet => new(Ip, PrefixLength);

    /// <returns>Null if the text is invalid.</returns>
    public static LinkAddress? Parse(string text) =>
        IPNetwork.TryParse(text, out IPNetwork subnet) ? new(IPAddress.Parse(text.Split('/')[0]), subnet.PrefixLength) : null;

    public override string ToString() => $"{Ip}/{PrefixLength}";
}
