using Colo.Agent.Service;
using Colo.Agent.Volumes;
using Colo.Blocks;
using Colo.Contracts;
using Colo.Nbd.Client;
using Colo.Nbd.Server;
using Colo.Replication;
using Colo.Simulation.Faults;

namespace Colo.Simulation.Agents;

/// <summary>The agent's calls and exports for snapshots.</summary>
internal sealed class SimSnapshots(AgentParts parts, Func<Replica> replica)
{
    private readonly SnapshotExports exports = new();
    private (ServedPrimary? Primary, Task Task) reverting = (null, Task.CompletedTask);

    private SnapshotCalls Calls => new(_ => replica(), exports, OptionsFor);

    public INbdExportProvider Beside(INbdExportProvider others) => exports.Beside(
        others, _ => replica() is ({ HasReplica: true } or { HoldsSnapshots: true }) and var own ? own : null, (_, _) => null);

    public async Task<object> CallAsync(object request, CancellationToken token)
    {
        switch (request)
        {
            case ListSnapshotsRequest list:
                return await Calls.ListAsync(list, token);
            case CutSnapshotRequest cut:
                return Counted(await Calls.CutAsync(cut, token), SnapshotFaults.Done(cut.Step));
            case FetchSnapshotRequest fetch:
                return Counted(await Calls.FetchAsync(fetch, token), SnapshotFaults.Fetch);
            case RemoveSnapshotRequest remove:
                return Counted(await Calls.RemoveAsync(remove, token), SnapshotFaults.Remove);
            case FillRequest fill when parts.Served is { } primary && primary.Spec.Term == fill.Volume.Term && primary.AwaitsFill():
                reverting = reverting.Primary == primary && !reverting.Task.IsCompleted ? reverting : (primary, RevertAsync(primary, fill));
                parts.World.Own(parts.Process, reverting.Task);
                return new FillReply();
            case FillRequest:
                throw new VolumeFaultException(VolumeFaultKind.Precondition, "no primary waits to be filled");
            default:
                throw new NotSupportedException(request.GetType().Name);
        }
    }

    private object Counted(object reply, string step)
    {
        parts.Coverage.Count(step);
        return reply;
    }

    private NbdClientOptions OptionsFor(SnapshotLocation location) =>
        SimConnection.OptionsOf(parts, new(location.Node, location.Address, "", ""), location.Export) with
        {
            RequestCheckpoint = false,
            RequestTimeout = TimeSpan.FromSeconds(30),
        };

    /// <summary>One attempt. The control plane starts the next one, because no fill is reported.</summary>
    private async Task RevertAsync(ServedPrimary primary, FillRequest request)
    {
        try
        {
            await primary.Replica.Confirmed;
            await using IClientDevice disk = primary.Replica.OpenClient();
            FillTarget target = new(disk, primary.Records, request, parts.Time);
            if (await target.IsWantedAsync(CancellationToken.None))
            {
                parts.Coverage.Count(SnapshotFaults.Revert);
                await SnapshotFills.RevertAsync(primary, target, request.RevertTo, CancellationToken.None);
                await target.FinishAsync(CancellationToken.None);
            }
        }
        catch (Exception e) when (e is FillException or OperationCanceledException || FaultMapping.IsExpected(e))
        {
            parts.Trace.Log($"{parts.Process}: the revert is interrupted: {e.Message}");
        }
    }
}
