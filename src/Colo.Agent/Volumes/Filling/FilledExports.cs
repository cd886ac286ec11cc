using Colo.Nbd.Server;

namespace Colo.Agent.Volumes;

/// <summary>Refuses all clients while the volume waits for its fill.</summary>
internal sealed class FilledExports(INbdExportProvider exports, Func<bool> awaitsFill) : INbdExportProvider
{
    public const string Refusal = "the volume has not been filled from its source yet";

    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) =>
        exports.ListAsync(peer, cancellationToken);

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken) =>
        awaitsFill() ? new(NbdExportAnswer.RefusedByPolicy(Refusal)) : exports.FindAsync(name, peer, cancellationToken);
}
