using Colo.Blocks;

namespace Colo.Replication;

public interface IReplicationExports
{
    /// <summary>Registers a prepared secondary. Its primary is rejected until <see cref="Publish"/>.</summary>
    void Announce(string uid, long term);

    /// <summary>Replaces what was published for the volume under an earlier term.</summary>
    ISecondaryExports Publish(SecondaryOffer secondary);

    /// <summary>Rejects new connections. <see cref="ISecondaryExports.CloseAsync"/> ends those that exist.</summary>
    void Remove(string uid);
}

public sealed record SecondaryOffer
{
    public required StoredReplica State { get; init; }

    public required SecondaryReplica Replica { get; init; }

    /// <summary>Returns why a connection is rejected, or null. The argument is true for the lineage and checksum exports.</summary>
    public required Func<bool, CancellationToken, ValueTask<string?>> RefusalAsync { get; init; }

    /// <summary>Returns why an agent is rejected, or null if it is the agent of the primary's node.</summary>
    public required Func<IPeerAgent, CancellationToken, ValueTask<string?>> RefusalOfAgentAsync { get; init; }

    /// <summary>Called when a primary has connected. Must not throw.</summary>
    public required Action Connected { get; init; }

    /// <summary>Called when a connection has ended and its last request was answered. Must not throw.</summary>
    public required Action Disconnected { get; init; }

    public required Action<string> AnnouncementRefused { get; init; }
}

public interface ISecondaryExports
{
    string Name { get; }

    /// <summary>The time since the last packet of a connected primary's machine. Zero without a connection.</summary>
    TimeSpan PrimarySilentFor { get; }

    /// <summary>Ends the connections. The primary may connect again.</summary>
    Task DisconnectAsync();

    /// <summary>Sets <see cref="IReplicationLink.HasPeerStopped"/> on the primary. Completes when that has disconnected.</summary>
    Task AnnounceStopAsync();

    /// <summary>Ends the connections and rejects new ones. Returns when the last request has ended.</summary>
    Task CloseAsync();
}

public interface IPeerAgent
{
    /// <summary>False if the certificate is valid for every node.</summary>
    bool NamesNode { get; }

    string? RefusalFor(string node);
}
