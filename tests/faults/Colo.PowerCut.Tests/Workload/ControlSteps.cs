using Colo.Contracts;
using Colo.Testing;
using Grpc.Core;

namespace Colo.PowerCut.Tests;

/// <summary>The calls of a control plane for a volume with three copies. The recording and the recovery both use them.</summary>
public sealed class ControlSteps(RecordedRun run, Func<string, Contracts.Agent.AgentClient> agentOf)
{
    private readonly VolumeRecordFile file = new(TracedAgents.RecordsOf(run.Root), RecordedRun.Uid);

    public VolumeRecord Record => file.Read()!;

    private VolumeRef Volume => new() { Uid = RecordedRun.Uid, Term = Record.Term };

    /// <returns>The first record.</returns>
    public async Task<VolumeRecord> CreateAsync()
    {
        (string primary, string partner, string third) = (run.Nodes[0], run.Nodes[1], run.Nodes[2]);
        VolumeRecord first = file.TryCreate(new VolumeRecord(RecordedRun.Uid, 1, primary, partner, SecondaryState.Syncing).WithAdded(third))
            .Current!;
        await PrepareAsync(partner, Role.Secondary);
        await PrepareAsync(primary, Role.Primary);
        await agentOf(partner).StartAsync(new StartRequest { Volume = Volume, Resync = ResyncMode.None });
        await agentOf(primary).StartAsync(new StartRequest { Volume = Volume, Resync = ResyncMode.None, Peer = await PeerAsync(partner) });
        await AttachAsync(third);
        return first;
    }

    /// <summary>The primary must be dead.</summary>
    public VolumeRecord TakeOver(string successor)
    {
        VolumeRecord current = Record;
        RecordChange change = file.TryReplace(current, current.TakenOver(successor, SecondaryState.Stale).Preferring(Survivor()));
        change.Done.ShouldBeTrue();
        return change.Current!;

        string Survivor() => run.Nodes.Single(node => node != successor && node != current.Primary);
    }

    /// <summary>Promotes the record's primary, unless it is a primary already.</summary>
    public async Task PromoteAsync()
    {
        if ((await StatusAsync(Record.Primary)).Role != Role.Primary)
        {
            await agentOf(Record.Primary).StopAsync(
                new StopRequest { Volume = Volume, Failover = true, RecoveryPoint = RecoveryPoint.LatestWrite });
        }
    }

    /// <summary>Returns when the node is attached and recorded InSync. The generations decide what is copied.</summary>
    public async Task AttachAsync(string node)
    {
        string refusal = "";
        try
        {
            await Eventually.TrueAsync(TryAsync, $"{node} is in sync");
        }
        catch (TimeoutException e)
        {
            throw new TimeoutException($"{e.Message}. {refusal}\n{await StatusAsync(Record.Primary)}", e);
        }

        async Task<bool> TryAsync()
        {
            VolumeStatus primary = await StatusAsync(Record.Primary);
            PeerReport? peer = primary.Peers.FirstOrDefault(one => one.Node == node);

            // A primary that has restarted attaches a copy in sync by itself.
            if (peer is { Connected: true } || primary.Suspended)
            {
                return peer is { Complete: true } && Record.IsInSync(node);
            }

            try
            {
                await PrepareAsync(node, Role.Secondary);
                await agentOf(node).StartAsync(new StartRequest { Volume = Volume });
                await agentOf(Record.Primary).AttachSecondaryAsync(new() { Volume = Volume, Peer = await PeerAsync(node), Wait = true });
            }
            catch (RpcException e)
            {
                // The primary may be dropping or attaching another peer.
                refusal = e.Status.Detail;
            }

            return false;
        }
    }

    private async Task<VolumeStatus> StatusAsync(string node) =>
        (await agentOf(node).StatusAsync(new StatusRequest { Uid = RecordedRun.Uid })).Volumes.Single();

    private async Task<Peer> PeerAsync(string node) =>
        new() { Node = node, ReplicationAddress = (await agentOf(node).StatusAsync(new StatusRequest())).Node.ReplicationAddress };

    private async Task PrepareAsync(string node, Role role) => await agentOf(node).PrepareAsync(new PrepareRequest
    {
        Volume = Volume,
        Name = RecordedRun.Uid,
        Namespace = "test",
        Role = role,
        SizeBytes = run.SizeBytes,
        RecoveryPoint = RecoveryPoint.LatestWrite,
        WithoutCheckpoints = true,
    });
}
