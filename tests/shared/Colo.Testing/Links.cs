using System.Globalization;
using System.Net;
using System.Security.Cryptography;

namespace Colo.Testing;

/// <summary>Which packets of a link are dropped, seen from the place that is named first.</summary>
public enum Direction
{
    Both,
    Inbound,
    Outbound,
}

/// <summary>
/// The network of one run: a bridge, and a namespace for each place, such as a node. Firewall rules exist only inside these namespaces.
/// Without root, it uses loopback addresses, and links cannot be cut.
/// </summary>
public sealed class Links : IAsyncDisposable
{
    private readonly string subnet;
    private readonly List<string> places = [];

    private Links(string run, bool isIsolated)
    {
        (Run, IsIsolated) = (run, isIsolated);

        // RFC 2544 reserves 198.18.0.0/15 for benchmarks, so no LAN uses it.
        subnet = string.Create(
            CultureInfo.InvariantCulture, $"{(isIsolated ? "198.18" : "127.98")}.{RandomNumberGenerator.GetInt32(1, 255)}");
    }

    /// <summary>True if the run has network namespaces, which need root.</summary>
    public bool IsIsolated { get; }

    /// <summary>This machine's address, as seen from the namespaces.</summary>
    public IPAddress Host => IPAddress.Parse(subnet + ".1");

    /// <summary>The unique prefix of this run's links, namespaces and mounts.</summary>
    public string Run { get; }

    private string Bridge => Run + "br";

    public static async Task<Links> CreateAsync(string run)
    {
        Links links = new(run, Environment.IsPrivilegedProcess);
        if (links.IsIsolated)
        {
            await Ip("link", "add", links.Bridge, "type", "bridge");
            await Ip("addr", "add", links.Host + "/24", "dev", links.Bridge);
            await Ip("link", "set", links.Bridge, "up");
        }

        return links;
    }

    public async Task AddAsync(string place)
    {
        places.Add(place);
        if (!IsIsolated)
        {
            return;
        }

        string outer = Run + place, inner = Run + place + "i";
        await Ip("netns", "add", Namespace(place));
        await Ip("link", "add", outer, "type", "veth", "peer", "name", inner);
        await Ip("link", "set", outer, "master", Bridge, "up");
        await Ip("link", "set", inner, "netns", Namespace(place), "name", "eth0");
        await Ip("-n", Namespace(place), "link", "set", "lo", "up");
        await Ip("-n", Namespace(place), "addr", "add", AddressOf(place) + "/24", "dev", "eth0");
        await Ip("-n", Namespace(place), "link", "set", "eth0", "up");
    }

    public IPAddress AddressOf(string place) =>
        IPAddress.Parse(string.Create(CultureInfo.InvariantCulture, $"{subnet}.{10 + places.IndexOf(place)}"));

    /// <summary>Returns the command that runs a program in a namespace. `ip netns exec` keeps the PID.</summary>
    public (string File, IReadOnlyList<string> Arguments) In(string place, string program, IReadOnlyList<string> arguments) =>
        IsIsolated ? ("ip", ["netns", "exec", Namespace(place), program, .. arguments]) : (program, arguments);

    /// <summary>Switches the bridge's port. While it is down, the other places get neither an answer nor a reset.</summary>
    public Task SetPortAsync(string place, bool isUp) => Ip("link", "set", Run + place, isUp ? "up" : "down");

    /// <returns>A function that restores the link.</returns>
    public async Task<Func<Task>> CutAsync(string place, IPAddress other, Direction direction)
    {
        List<string[]> rules = [];
        if (direction != Direction.Outbound)
        {
            rules.Add(["INPUT", "-s", other.ToString(), "-j", "DROP"]);
        }

        if (direction != Direction.Inbound)
        {
            rules.Add(["OUTPUT", "-d", other.ToString(), "-j", "DROP"]);
        }

        return await RuleAsync(place, rules);
    }

    /// <summary>Drops the large packets of the existing connections. Keepalives and new connections pass. TCP resends later.</summary>
    public async Task<Func<Task>> HoldConnectionsAsync(string place, IPAddress other)
    {
        string sockets = (await Tool.RunAsync("ss", "-N", Namespace(place), "-Htn", "dst", other.ToString())).EnsureSuccess();
        string[] large = ["-m", "length", "--length", "200:", "-j", "DROP"];
        List<string[]> rules = [];
        foreach (string line in sockets.Split('\n', StringSplitOptions.RemoveEmptyEntries))
        {
            string[] ports = [.. line.Split(' ').Where(word => word.Contains(':')).Select(address => address.Split(':')[^1])];
            rules.Add(["OUTPUT", "-p", "tcp", "--sport", ports[0], "--dport", ports[1], .. large]);
            rules.Add(["INPUT", "-p", "tcp", "--sport", ports[1], "--dport", ports[0], .. large]);
        }

        return await RuleAsync(place, rules);
    }

    /// <summary>Drops packets in both directions. TCP turns the losses into delays of up to seconds.</summary>
    public Task<Func<Task>> LosePacketsAsync(string place, int oneIn)
    {
        string[] each = ["-i", "eth0", "-m", "statistic", "--mode", "nth", "--every", oneIn.ToString(CultureInfo.InvariantCulture),
            "--packet", "0", "-j", "DROP"];
        return RuleAsync(place, [["INPUT", .. each], ["OUTPUT", "-o", .. each[1..]]]);
    }

    /// <summary>Delays outgoing packets with netem, or with a rate limit if the kernel has no netem.</summary>
    public async Task<Func<Task>> SlowAsync(string place)
    {
        string[] at = ["netns", "exec", Namespace(place), "tc", "qdisc"];
        ToolResult delayed = await Tool.RunAsync("ip", [.. at, "replace", "dev", "eth0", "root", "netem", "delay", "60ms", "30ms"]);
        if (delayed.ExitCode != 0)
        {
            await Ip([.. at, "replace", "dev", "eth0", "root", "tbf", "rate", "2mbit", "burst", "16kb", "latency", "400ms"]);
        }

        // If two such faults overlap, the first to end heals both.
        return () => Tool.RunAsync("ip", [.. at, "del", "dev", "eth0", "root"]);
    }

    public async ValueTask DisposeAsync()
    {
        if (!IsIsolated)
        {
            return;
        }

        foreach (string place in places)
        {
            await Tool.RunAsync("ip", "netns", "del", Namespace(place));
            await Tool.RunAsync("ip", "link", "del", Run + place);
        }

        await Tool.RunAsync("ip", "link", "del", Bridge);
    }

    private string Namespace(string place) => $"{Run}-{place}";

    private async Task<Func<Task>> RuleAsync(string place, IReadOnlyList<string[]> rules)
    {
        foreach (string[] rule in rules)
        {
            await ChangeAsync("-A", rule);
        }

        return async () =>
        {
            foreach (string[] rule in rules)
            {
                await ChangeAsync("-D", rule);
            }
        };

        Task ChangeAsync(string how, string[] rule) => Ip(["netns", "exec", Namespace(place), "iptables", "-w", how, .. rule]);
    }

    private static async Task Ip(params string[] arguments) => (await Tool.RunAsync("ip", arguments)).EnsureSuccess();
}
