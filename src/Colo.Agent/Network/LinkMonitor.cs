using System.Diagnostics;
using System.Net;
using Colo.Blocks;
using Colo.Contracts;

namespace Colo.Agent.Network;

/// <summary>Probes each link, and keeps its route for data while it works. A busy thread pool cannot delay its thread.</summary>
internal sealed class LinkMonitor : IDisposable
{
    /// <summary>
    /// A link fails after half a second. TCP then repeats a lost packet on the usual network within 1.4 s, before any ordinary timeout.
    /// </summary>
    private static readonly TimeSpan OrdinaryInterval = TimeSpan.FromMilliseconds(125);

    /// <summary>With a fast failover, a link fails before TCP's first repetition.</summary>
    private const int RoundsPerFastTimeout = 16;

    /// <summary>A node with many peers sends at most 200 small probes a second.</summary>
    private static readonly TimeSpan TimePerPeer = TimeSpan.FromMilliseconds(5);

    /// <summary>The kernel removes the routes of an interface that goes down, and does not bring them back.</summary>
    private static readonly TimeSpan RouteRefresh = TimeSpan.FromSeconds(1);

    private readonly ProbeSocket socket;
    private readonly LinkRoutes routes;
    private readonly Func<TimeSpan?> fastTimeout;
    private readonly ILogger log;
    private readonly Thread thread;
    private readonly Lock guard = new();
    private Dictionary<IPAddress, Watched> links = [];
    private volatile bool isDisposed;

    /// <summary>Takes ownership of the socket, and clears the routes when it is disposed.</summary>
    public LinkMonitor(ProbeSocket socket, LinkRoutes routes, Func<TimeSpan?> fastTimeout, ILogger log)
    {
        (this.socket, this.routes, this.fastTimeout, this.log) = (socket, routes, fastTimeout, log);
        thread = BackgroundThread.Start("link-probes", Run);
    }

    public IReadOnlyList<LinkReport> Reports() =>
    [
        .. Volatile.Read(ref links).Values.Select(one =>
            new LinkReport { Node = one.Link.Node, Interface = one.Link.Interface, Mtu = one.Link.Mtu, State = one.Health.State }),
    ];

    /// <summary>True if the node with this usual address shares a subnet with this one, whether that works or not.</summary>
    public bool HasLinkTo(IPAddress host) => Volatile.Read(ref links).ContainsKey(host);

    /// <summary>A link that has not changed keeps its state.</summary>
    /// <exception cref="IOException">The rules cannot be added.</exception>
    public void Watch(IEnumerable<PeerLink> wanted)
    {
        routes.AddRules();
        lock (guard)
        {
            Dictionary<IPAddress, Watched> next = wanted.DistinctBy(link => link.Route.Host).ToDictionary(
                link => link.Route.Host,
                link => links.GetValueOrDefault(link.Route.Host) is { } known && known.Link == link ? known : new(link));
            foreach (IPAddress host in links.Keys.Except(next.Keys))
            {
                routes.Remove(host);
            }

            Volatile.Write(ref links, next);
        }
    }

    public void Dispose()
    {
        isDisposed = true;
        thread.Join();
        socket.Dispose();
        Try(routes.Clear);
    }

    private void Run()
    {
        while (!isDisposed)
        {
            TimeSpan interval = SendProbes();
            long start = Stopwatch.GetTimestamp();
            for (TimeSpan left = interval; left > TimeSpan.Zero; left = interval - Stopwatch.GetElapsedTime(start))
            {
                if (socket.Receive(left) is var (kind, sender, interfaceIndex))
                {
                    Receive(kind, sender, interfaceIndex);
                }
            }
        }
    }

    /// <returns>The time until the next round.</returns>
    private TimeSpan SendProbes()
    {
        lock (guard)
        {
            foreach (Watched one in links.Values)
            {
                bool isFullSize = one.Health.BeginRound();
                UpdateRoutes(one);
                socket.Send(ProbeKind.Small, one.Link);
                if (isFullSize)
                {
                    socket.Send(ProbeKind.FullSize, one.Link);
                }
            }

            TimeSpan wanted = new(Math.Min(OrdinaryInterval.Ticks, (fastTimeout() / RoundsPerFastTimeout ?? OrdinaryInterval).Ticks));
            return new(Math.Max(wanted.Ticks, (links.Count * TimePerPeer).Ticks));
        }
    }

    private void Receive(ProbeKind kind, IPAddress sender, int interfaceIndex)
    {
        // A datagram that has taken the usual network proves nothing. This also keeps pods and other networks from forging one.
        if (Volatile.Read(ref links).GetValueOrDefault(sender) is not { } one || one.Link.Route.InterfaceIndex != interfaceIndex)
        {
            return;
        }

        if (kind is ProbeKind.Small or ProbeKind.FullSize)
        {
            socket.Send(kind == ProbeKind.Small ? ProbeKind.SmallAnswer : ProbeKind.FullSizeAnswer, one.Link);
        }
        else if (kind is ProbeKind.SmallAnswer or ProbeKind.FullSizeAnswer)
        {
            one.Health.Answered(kind == ProbeKind.FullSizeAnswer);
        }
    }

    private void UpdateRoutes(Watched one)
    {
        LinkState state = one.Health.State;
        if (state == one.Applied && Stopwatch.GetElapsedTime(one.AppliedAt) < RouteRefresh)
        {
            return;
        }

        Try(() => routes.Set(one.Link.Route, carriesData: state == LinkState.Up));
        if (state != one.Applied && state == LinkState.Up)
        {
            log.LinkUsed(one.Link.Node, one.Link.Interface);
        }
        else if (state != one.Applied && state != LinkState.Testing)
        {
            log.LinkFailed(one.Link.Node, one.Link.Interface, state);
        }

        (one.Applied, one.AppliedAt) = (state, Stopwatch.GetTimestamp());
    }

    private void Try(Action change)
    {
        try
        {
            change();
        }
        catch (IOException e)
        {
            // The probes then fail too, which is reported.
            log.RouteFailed(e.Message);
        }
    }

    private sealed class Watched(PeerLink link)
    {
        public PeerLink Link => link;

        public LinkHealth Health { get; } = new();

        public LinkState? Applied { get; set; }

        public long AppliedAt { get; set; }
    }
}
