using Colo.Agent.Volumes;
using Colo.Nbd.Server;
using Colo.Simulation.Engine;

namespace Colo.Simulation.Agents;

/// <summary>Wraps the agent's replication exports, so that a handshake waits on the connection's fiber.</summary>
/// <param name="inner">The agent's exports.</param>
/// <param name="showsLineage">False simulates an older agent without lineage.</param>
/// <param name="cutsFormer">False plants a bug that leaves a primary's former connection open.</param>
internal sealed class FiberExports(ReplicationExports inner, bool showsLineage, bool cutsFormer) : INbdExportProvider
{
    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        if (!showsLineage && name.EndsWith(LineageExport.NameOf(""), StringComparison.Ordinal))
        {
            return new(NbdExportAnswer.Unknown("it keeps no lineage"));
        }

        NbdExportAnswer answer = Fiber.Await(inner.FindAsync(name, peer, cancellationToken).AsTask());
        return new(cutsFormer || answer.Export is not { Access: not null } export ? answer : NbdExportAnswer.Serve(WithoutAccess(export)));
    }

    private static NbdExport WithoutAccess(NbdExport export) => new(export.Name, export.Device)
    {
        Description = export.Description,
        Checkpoint = export.Checkpoint,
        Connected = export.Connected,
        Disconnected = export.Disconnected,
        Access = new(),
        TakesOver = false,
    };
}
