using Colo.Agent.Volumes;
using Colo.Nbd.Server;
using Colo.Replication;
using Colo.Simulation.Checks;
using Colo.Simulation.Mutants;

namespace Colo.Simulation.Agents;

/// <summary>The agent's replication exports. A <see cref="Mutant"/> wraps their device, or leaves their connections open.</summary>
internal sealed class SimExports(AgentParts parts) : IReplicationExports
{
    public void Announce(string uid, long term) => parts.Exports.Announce(uid, term);

    public ISecondaryExports Publish(SecondaryOffer secondary)
    {
        SecondaryExports exports = parts.Exports.Publish(
            secondary, target => new VerifyChecks.Reads(new Bounds.Counted(parts.Mutant.Wrap(target, parts), parts, "secondary"), parts));
        return parts.Mutant.CutsFormerPrimary ? exports : new UncutExports(exports);
    }

    public void Remove(string uid) => parts.Exports.Remove(uid);

    private sealed class UncutExports(SecondaryExports exports) : ISecondaryExports
    {
        public string Name => exports.Name;

        public TimeSpan PrimarySilentFor => exports.PrimarySilentFor;

        public Task DisconnectAsync() => exports.DisconnectAsync();

        public Task AnnounceStopAsync() => exports.AnnounceStopAsync();

        public async Task CloseAsync()
        {
            foreach (NbdExport export in exports.All)
            {
                await export.Device.DisposeAsync();
            }
        }
    }
}
