using System.Globalization;
using System.Net;
using Colo.Contracts;

namespace Colo.Operator.Options;

/// <summary>The address in --backup-target: HOST:PORT or service/NAME.</summary>
internal static class BackupAddress
{
    /// <summary>The pod of a Service is read from its EndpointSlices, so a restore needs neither cluster DNS nor kube-proxy.</summary>
    private const string ServicePrefix = "service/";

    public static bool IsValid(string target, string address) =>
        VolumeRules.IsName(target) && (ServiceOf(address) is { } service ? VolumeRules.IsName(service) : Parse(address) is not null);

    public static string? ServiceOf(string address) =>
        address.StartsWith(ServicePrefix, StringComparison.Ordinal) ? address[ServicePrefix.Length..] : null;

    public static DnsEndPoint? Parse(string address) =>
        address.LastIndexOf(':') is > 0 and int colon
        && ushort.TryParse(address.AsSpan(colon + 1), NumberStyles.None, CultureInfo.InvariantCulture, out ushort port) && port > 0
        && address[..colon].Trim('[', ']') is { } host && Uri.CheckHostName(host) != UriHostNameType.Unknown
            ? new(host, port)
            : null;
}
