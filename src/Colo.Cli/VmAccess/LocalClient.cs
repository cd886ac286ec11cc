using System.Globalization;
using System.Net;
using System.Net.Sockets;

namespace Colo.Cli.VmAccess;

/// <summary>Authenticates the client of a TCP port on localhost. The kernel lists each socket with the user who has opened it.</summary>
internal static class LocalClient
{
    private const string Root = "0";
    private const string Established = "01";

    /// <summary>True for this user, for the one who has called sudo, and for root, who could read this user's credentials anyway.</summary>
    public static bool IsTrusted(Socket accepted)
    {
        (IPEndPoint own, IPEndPoint client) = ((IPEndPoint)accepted.LocalEndPoint!, (IPEndPoint)accepted.RemoteEndPoint!);
        string? self = UserOf(own, client);
        return UserOf(client, own) is { } user
            && (user == self || user == Root || (self == Root && user == Environment.GetEnvironmentVariable("SUDO_UID")));
    }

    /// <summary>A client may connect to an IPv4 address through an IPv6 socket.</summary>
    private static string? UserOf(IPEndPoint local, IPEndPoint remote) => Find("/proc/net/tcp", local, remote)
        ?? Find("/proc/net/tcp6", new(local.Address.MapToIPv6(), local.Port), new(remote.Address.MapToIPv6(), remote.Port));

    /// <summary>A socket that its process has closed is listed as root's, so only an established one counts.</summary>
    private static string? Find(string table, IPEndPoint local, IPEndPoint remote)
    {
        string[] wanted = [Format(local), Format(remote), Established];
        return (File.Exists(table) ? File.ReadLines(table) : [])
            .Select(line => line.Split(' ', StringSplitOptions.RemoveEmptyEntries))
            .FirstOrDefault(columns => columns.AsSpan(1, wanted.Length).SequenceEqual(wanted))?[7];
    }

    /// <summary>The kernel prints an address as 32-bit words in the machine's byte order.</summary>
    private static string Format(IPEndPoint end) =>
        string.Concat(end.Address.GetAddressBytes().Chunk(sizeof(uint))
            .Select(word => BitConverter.ToUInt32(word).ToString("X8", CultureInfo.InvariantCulture)))
        + ":" + end.Port.ToString("X4", CultureInfo.InvariantCulture);
}
