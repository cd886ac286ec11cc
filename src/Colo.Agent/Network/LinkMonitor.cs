using System.Diagnostics;
using System.Net;
using Colo.Agent.Volumes;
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

    /// <summary>The peers that share no volume with this node get at most 200 probes a second together.</summary>
    private static readonly TimeSpan TimePerPeer = TimeSpan.FromMilliseconds(5);

    /// <summary>A link gets a handshake for each port after this many probes, which is every 2 s.</summary>
    private const int RoundsPerHandshake = 16;

    private static readonly TimeSpan SilentInterval = TimeSpan.FromSeconds(1);

    /// <summary>The kernel removes the routes of an interface that goes down, and does not bring them back.</summary>
    private static readonly TimeSpan RouteRefresh = TimeSpan.FromSeconds(1);

    private static readonly TimeSpan PartnersRefresh = TimeSpan.FromMilliseconds(500);

    private readonly ProbeSocket socket;
    private readonly LinkRoutes routes;
    private readonly Func<IReadOnlyDictionary<string, TimeSpan?>> partners;
    private readonly ILogger log;
    private readonly Thread thread;
    private readonly Lock guard = new();
    private Dictionary<IPAddress, Watched> links = [];
    private volatile bool isDisposed;

    /// <summary>Takes ownership of the socket.</summary>
    /// <param name="partners">See <see cref="Service.StatusBroadcaster.Partners"/>.</param>
    public LinkMonitor(ProbeSocket socket, LinkRoutes routes, Func<IReadOnlyDictionary<string, TimeSpan?>> partners, ILogger log)
    {
        (this.socket, this.routes, this.partners, this.log) = (socket, routes, partners, log);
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
    /// <exception cref="IOException">A route cannot be removed.</exception>
    public void Watch(IEnumerable<PeerLink> wanted)
    {
        lock (guard)
        {
            Dictionary<IPAddress, Watched> next = wanted.DistinctBy(link => link.Route.Host).ToDictionary(
                link => link.Route.Host,
                link => links.GetValueOrDefault(link.Route.Host) is { } known && known.Link == link ? known : Add(link));
            routes.AddRuleForHandshakes(socket.HandshakeSource.Port);
            foreach (IPAddress host in links.Keys.Except(next.Keys))
            {
                routes.Remove(host);
            }

            socket.AcceptOnly(next.Values.Select(one => one.Link.Route.InterfaceIndex));
            StopHandshakes(links.Values.Except(next.Values));
            Volatile.Write(ref links, next);
        }

        Watched Add(PeerLink link) =>
            new(link, [.. routes.Ports.Select(port => new HandshakeProbe(socket.HandshakeSource, new(link.Route.Host, port)))]);
    }

    public void Dispose()
    {
        isDisposed = true;
        thread.Join();
        StopHandshakes(links.Values);
        socket.Dispose();
    }

    private static void StopHandshakes(IEnumerable<Watched> ended)
    {
        foreach (HandshakeProbe probe in ended.SelectMany(one => one.Handshakes))
        {
            probe.Dispose();
        }
    }

    private void Run()
    {
        (IReadOnlyDictionary<string, TimeSpan?> known, long knownAt) = (partners(), Stopwatch.GetTimestamp());
        while (!isDisposed)
        {
            if (Stopwatch.GetElapsedTime(knownAt) > PartnersRefresh)
            {
                (known, knownAt) = (partners(), Stopwatch.GetTimestamp());
            }

            TimeSpan pause = SendProbes(known);
            long start = Stopwatch.GetTimestamp();
            for (TimeSpan left = pause; left > TimeSpan.Zero; left = pause - Stopwatch.GetElapsedTime(start))
            {
                // The kernel waits in whole milliseconds.
                if (socket.Receive(left + TimeSpan.FromMilliseconds(1)) is { } probe)
                {
                    Receive(probe);
                }
            }
        }
    }

    /// <returns>The time until the next probe is due.</returns>
    private TimeSpan SendProbes(IReadOnlyDictionary<string, TimeSpan?> known)
    {
        lock (guard)
        {
            TimeSpan pause = OrdinaryInterval;
            foreach (Watched one in links.Values)
            {
                TimeSpan age = Stopwatch.GetElapsedTime(one.AddedAt);
                AdvanceHandshakes(one, age, known);
                if (age >= one.DueAt)
                {
                    bool isFullSize = one.Health.BeginRound(age);
                    UpdateRoutes(one);
                    socket.Send(ProbeKind.Small, one.Health.Sequence, one.Link);
                    if (isFullSize)
                    {
                        socket.Send(ProbeKind.FullSize, 0, one.Link);
                    }

                    one.DueAt = age + IntervalOf(one, known);
                }

                pause = Min(pause, one.DueAt - age);
            }

            return pause;
        }
    }

    /// <summary>A peer that sends nothing gets no handshake. Its link is down anyway.</summary>
    private void AdvanceHandshakes(Watched one, TimeSpan age, IReadOnlyDictionary<string, TimeSpan?> known)
    {
        TimeSpan interval = one.Health.State == LinkState.Up ? IntervalOf(one, known) : OrdinaryInterval;
        TimeSpan pause = RoundsPerHandshake * (interval > OrdinaryInterval ? interval : OrdinaryInterval);
        foreach (HandshakeProbe probe in one.Handshakes)
        {
            probe.Advance(age, age - one.HeardAt < pause ? pause : null);
        }

        one.Health.AcceptsConnections = Array.TrueForAll(one.Handshakes, probe => probe.IsOpen);
    }

    private TimeSpan IntervalOf(Watched one, IReadOnlyDictionary<string, TimeSpan?> known) =>
        one.Health is { IsSilent: true, State: not LinkState.Up } ? SilentInterval
        : known.TryGetValue(one.Link.Node, out TimeSpan? timeout)
            ? Min(OrdinaryInterval, timeout / RoundsPerFastTimeout ?? OrdinaryInterval)
        : new(Math.Max(OrdinaryInterval.Ticks, (links.Count * TimePerPeer).Ticks));

    private void Receive(Probe probe)
    {
        // A datagram that has taken another way proves nothing about this link.
        if (Volatile.Read(ref links).GetValueOrDefault(probe.Sender) is not { } one
            || one.Link.Route.InterfaceIndex != probe.InterfaceIndex)
        {
            return;
        }

        one.HeardAt = Stopwatch.GetElapsedTime(one.AddedAt);
        switch (probe.Kind)
        {
            case ProbeKind.Small or ProbeKind.FullSize when Array.Exists(one.Handshakes, handshake => handshake.IsClosed):
                // The peer then leaves the link too, even if it makes no handshakes itself.
                break;
            case ProbeKind.Small or ProbeKind.FullSize:
                socket.Send(probe.Kind == ProbeKind.Small ? ProbeKind.SmallAnswer : ProbeKind.FullSizeAnswer, probe.Sequence, one.Link);
                break;
            case ProbeKind.SmallAnswer:
                one.Health.Answered(probe.Sequence);
                break;
            case ProbeKind.FullSizeAnswer:
                one.Health.AnsweredFullSize();
                break;
        }
    }

    private static TimeSpan Min(TimeSpan left, TimeSpan right) => left < right ? left : right;

    private void UpdateRoutes(Watched one)
    {
        LinkState state = one.Health.State;
        if (state == one.Applied && Stopwatch.GetElapsedTime(one.AppliedAt) < RouteRefresh)
        {
            return;
        }

        try
        {
            routes.Set(one.Link.Route, carriesData: state == LinkState.Up, isChange: state != one.Applied);
        }
        catch (IOException e)
        {
            // The probes then fail too, which is reported.
            log.RouteFailed(e.Message);
        }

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

    private sealed class Watched(PeerLink link, HandshakeProbe[] handshakes)
    {
        public PeerLink Link => link;

        public HandshakeProbe[] Handshakes => handshakes;

        public LinkHealth Health { get; } = new();

        public long AddedAt { get; } = Stopwatch.GetTimestamp();

        /// <summary>Counts from <see cref="AddedAt"/>.</summary>
        public TimeSpan DueAt { get; set; }

        /// <summary>The time of the peer's last datagram. Counts from <see cref="AddedAt"/>.</summary>
        public TimeSpan? HeardAt { get; set; }

        public LinkState? Applied { get; set; }

        public long AppliedAt { get; set; }
    }
}
