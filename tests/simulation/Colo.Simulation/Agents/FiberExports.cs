using Colo.Agent.Volumes;
using Colo.Nbd.Server;
using Colo.Simulation.Engine;
using Colo.Simulation.Mutants;

namespace Colo.Simulation.Agents;

/// <summary>Wraps the agent's replication exports, so that a handshake waits on the connection's fiber.</summary>
/// <param name="inner">The agent's exports.</param>
/// <param name="showsLineage">False simulates an older agent without lineage.</param>
/// <param name="mutant">May plant a bug that leaves former connections open.</param>
internal sealed class FiberExports(INbdExportProvider inner, bool showsLineage, Mutant mutant) : INbdExportProvider
{
    public ValueTask<IReadOnlyList<NbdExport>> ListAsync(NbdPeer peer, CancellationToken cancellationToken) => new([]);

    public ValueTask<NbdExportAnswer> FindAsync(string name, NbdPeer peer, CancellationToken cancellationToken)
    {
        if (!showsLineage && (name.EndsWith(LineageExport.NameOf(""), StringComparison.Ordinal)
            || name.EndsWith(ReplicationExports.RepairsOf(""), StringComparison.Ordinal)))
        {
            return new(NbdExportAnswer.Unknown("it keeps no lineage"));
        }

        NbdExportAnswer answer = Fiber.Await(inner.FindAsync(name, peer, cancellationToken).AsTask());
        bool cutsFormer = name.StartsWith("front/", StringComparison.Ordinal) ? mutant.CutsFormerFront
            : name.StartsWith("guest/", StringComparison.Ordinal) ? mutant.CutsRemoteGuests
            : mutant.CutsFormerConnection;
        return new(cutsFormer || answer.Export is not { Access: not null } export ? answer : NbdExportAnswer.Serve(WithoutAccess(export)));
    }

    private static NbdExport WithoutAccess(NbdExport export) => new(export.Name, export.Device)
    {
        Description = export.Description,
        DisconnectsOnShutdown = export.DisconnectsOnShutdown,
        Open = export.Open,
        Checkpoint = export.Checkpoint,
        Connected = export.Connected,
        Disconnected = export.Disconnected,
        Access = new(),
        TakesOver = false,
    };
}
