using System.Globalization;
using System.Web;

namespace Colo.Nbd.Client;

/// <summary>The address of an export, as in the NBD URI specification (uri.md).</summary>
public sealed record NbdEndpoint
{
    public const int DefaultPort = 10809;

    private const string Hidden = "[secret]";

    private NbdEndpoint(string exportName, bool useTls)
    {
        ExportName = exportName;
        UseTls = useTls;
    }

    public string? Host { get; private init; }

    public int Port { get; private init; }

    public string? UnixPath { get; private init; }

    /// <summary>An empty name selects the default export.</summary>
    public string ExportName { get; init; }

    /// <summary>The export's name grants access. The client then keeps it out of its exceptions, its log and its thread's name.</summary>
    public bool HasSecretName { get; init; }

    public bool UseTls { get; init; }

    public static NbdEndpoint Tcp(string host, int port = DefaultPort, string exportName = "", bool useTls = false)
    {
        ArgumentException.ThrowIfNullOrEmpty(host);
        ArgumentOutOfRangeException.ThrowIfNegativeOrZero(port);
        ArgumentOutOfRangeException.ThrowIfGreaterThan(port, ushort.MaxValue);
        return new NbdEndpoint(exportName, useTls) { Host = host, Port = port };
    }

    public static NbdEndpoint Unix(string path, string exportName = "", bool useTls = false)
    {
        ArgumentException.ThrowIfNullOrEmpty(path);
        return new NbdEndpoint(exportName, useTls) { UnixPath = path };
    }

    /// <summary>nbd://host[:port]/export, nbds://..., nbd+unix:///export?socket=path, nbds+unix://...</summary>
    public static NbdEndpoint Parse(string uri)
    {
        // The name of an export is no path, so its dots and backslashes must stay.
        Uri parsed = new(uri, new UriCreationOptions { DangerousDisablePathAndQueryCanonicalization = true });
        string export = Uri.UnescapeDataString(parsed.AbsolutePath is ['/', .. string name] ? name : "");

        // Only in a form does a plus stand for a space.
        string? socket = HttpUtility.ParseQueryString(parsed.Query.Replace("+", "%2B", StringComparison.Ordinal))["socket"];
        return parsed switch
        {
            { Scheme: "nbd" or "nbds", Host: not "", Port: not 0 } =>
                Tcp(parsed.IdnHost, parsed.Port < 0 ? DefaultPort : parsed.Port, export, useTls: parsed.Scheme == "nbds"),
            { Scheme: "nbd+unix" or "nbds+unix", Host: "" } when socket is [_, ..] =>
                Unix(socket, export, useTls: parsed.Scheme == "nbds+unix"),
            _ => throw new FormatException($"NBD URI '{uri}': expected nbd[s]://HOST[:PORT]/EXPORT or nbd[s]+unix:///EXPORT?socket=PATH"),
        };
    }

    public override string ToString()
    {
        string scheme = UseTls ? "nbds" : "nbd";
        string name = HasSecretName ? Hidden : Uri.EscapeDataString(ExportName);
        if (UnixPath is not null)
        {
            return $"{scheme}+unix:///{name}?socket={UnixPath}";
        }

        string host = Host!.Contains(':', StringComparison.Ordinal) ? $"[{Host}]" : Host;
        return string.Create(CultureInfo.InvariantCulture, $"{scheme}://{host}:{Port}/{name}");
    }

    /// <summary>Removes a secret name from a text of the server, which may quote the name or its URI.</summary>
    internal string Redact(string text) => !HasSecretName || ExportName.Length == 0 ? text : text
        .Replace(ExportName, Hidden, StringComparison.Ordinal)
        .Replace(Uri.EscapeDataString(ExportName), Hidden, StringComparison.OrdinalIgnoreCase);
}
