using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>Adds one kind of export to the replication port. Only the other exports are listed.</summary>
/// <param name="find">Returns null for a name of another kind.</param>
internal sealed class PrefixedExports(Func<string, NbdPeer, CancellationToken, ValueTask<NbdExportAnswer>?> find, INbdExportProvider others)
    : INbdExportProvider
{
    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) =>
        others.ListAsync(peer, cancellationToken);

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
        find(name, peer, cancellationToken) ?? others.FindAsync(name, peer, cancellationToken);
}
