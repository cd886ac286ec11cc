using Colo.Blocks;

namespace Colo.Replication;

/// <summary>Publishes the secondaries of this node, so that their primaries can connect.</summary>
public interface IReplicationExports
{
    /// <summary>Registers a prepared secondary. Its primary is rejected until <see cref="Publish"/>.</summary>
    void Announce(string uid, long term);

    /// <summary>Replaces what was published for the volume under an earlier term.</summary>
    ISecondaryExports Publish(SecondaryOffer secondary);

    /// <summary>Rejects new connections. <see cref="ISecondaryExports.CloseAsync"/> ends those that exist.</summary>
    void Remove(string uid);
}

/// <summary>A started secondary and the rules for connections to it.</summary>
public sealed record SecondaryOffer
{
    /// <summary>Names the volume, the term, and the generation of the copy.</summary>
    public required StoredReplica State { get; init; }

    public required SecondaryReplica Replica { get; init; }

    /// <summary>The secondary disk, whose checksums a verify reads.</summary>
    public required IBlockDevice Disk { get; init; }

    /// <summary>Returns why a connection is rejected, or null. The argument is true for the lineage and checksum exports.</summary>
    public required Func<bool, CancellationToken, ValueTask<string?>> RefusalAsync { get; init; }

    /// <summary>Returns why an agent is rejected, or null if it is the agent of the primary's node.</summary>
    public required Func<IPeerAgent, CancellationToken, ValueTask<string?>> RefusalOfAgentAsync { get; init; }

    /// <summary>Called when a primary has connected. Must not throw.</summary>
    public required Action Connected { get; init; }

    /// <summary>Called when a connection has ended and its last request was answered. Must not throw.</summary>
    public required Action Disconnected { get; init; }

    /// <summary>Called with the reason when the lineage that a primary announced was rejected.</summary>
    public required Action<string> AnnouncementRefused { get; init; }
}

/// <summary>A published secondary.</summary>
public interface ISecondaryExports
{
    /// <summary>The name to which the primary connects.</summary>
    string Name { get; }

    /// <summary>Ends the connections. The primary may connect again.</summary>
    Task DisconnectAsync();

    /// <summary>Ends the connections and rejects new ones. Returns when the last request has ended.</summary>
    Task CloseAsync();
}

/// <summary>The agent at the other end of a connection, as its certificate describes it.</summary>
public interface IPeerAgent
{
    /// <summary>False if the certificate is valid for every node.</summary>
    bool NamesNode { get; }

    /// <summary>Returns why it is not the agent of that node, or null.</summary>
    string? RefusalFor(string node);
}
